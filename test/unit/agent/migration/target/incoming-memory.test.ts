// Tests the limit on the total memory of concurrent migrations to one node.
import { estimatePendingBytes, IncomingMemory } from '../../../../../agent/migration/target/incoming-memory';
import type { Refusal } from '../../../../../proto/errors';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const MIB = 1 << 20;
const MAX_BYTES = 1000 * MIB;

test('always admits a single migration, and further migrations only within the limit', () => {
  const inFlight = new IncomingMemory();
  const claim = (pid: number, mib: number, postcopyMib = 0): Refusal | undefined =>
    inFlight.claim({ pid, rssBytes: mib * MIB }, MAX_BYTES, postcopyMib * MIB);
  expect(claim(1, 5000)).toBeUndefined();
  expect(claim(2, 1)).toEqual(refusalLike('incoming-memory-limit', '4.9 GiB', '1.0 MiB', '1000 MiB'));
  inFlight.release(1);
  // A repeated claim for the same PID counts once.
  expect([claim(2, 600), claim(3, 400), claim(2, 600)]).toEqual([undefined, undefined, undefined]);
  expect(claim(4, 1)).toBeDefined();
  inFlight.release(3);
  expect([claim(4, 100, 500), claim(4, 100)]).toEqual([refusalLike('incoming-memory-limit'), undefined]);
});

test.each([
  ['omits untouched address space', 100, 27_000, 30, 70],
  ['never exceeds the missing ranges', 27_000, 50, 30, 50],
  ['grows with a transfer that the source has understated', 1, 27_000, 4000, 4000],
])('the estimate of pending post-copy memory %s', (_, announced, missingBytes, installedBytes, expected) => {
  expect(estimatePendingBytes(announced, { missingBytes, installedBytes })).toBe(expected);
});
