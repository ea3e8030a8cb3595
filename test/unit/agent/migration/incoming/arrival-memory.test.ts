// How much may be on its way to a node at once.
import { ArrivalMemory } from '../../../../../agent/migration/incoming/arrival-memory';
import type { Refusal } from '../../../../../proto/errors';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const MIB = 1 << 20;
const MOST = 1000 * MIB;

test('one alone may always come, the next ones as long as there is room', () => {
  const flight = new ArrivalMemory();
  const claim = (pid: number, mib: number, followingMib = 0): Refusal | undefined =>
    flight.claim({ pid, rssBytes: mib * MIB }, MOST, followingMib * MIB);
  expect(claim(1, 5000)).toBeUndefined();
  expect(claim(2, 1)).toEqual(refusalLike('incoming-memory-limit', '4.9 GiB', '1.0 MiB', '1000 MiB'));
  flight.release(1);
  // asked again it counts once
  expect([claim(2, 600), claim(3, 400), claim(2, 600)]).toEqual([undefined, undefined, undefined]);
  expect(claim(4, 1)).toBeDefined();
  flight.release(3);
  expect([claim(4, 100, 500), claim(4, 100)]).toEqual([refusalLike('incoming-memory-limit'), undefined]);
});
