// Tests the decision after each pre-copy round: run another round, start the final dump, or abandon pre-copy.
import * as fc from 'fast-check';
import { MAX_PRECOPY_MS } from '../../../../../agent/migration/policy/transfer-mode';
import {
  dirtyRate,
  MAX_ROUNDS,
  decideNextRound,
  type Round,
} from '../../../../../agent/migration/policy/precopy-rounds';

const MIB = 1 << 20;
// At this bandwidth, a round of 10 MiB takes 20 ms and is small enough for the final dump.
const INPUT = { bandwidthBytesPerS: 500 * MIB, copyWithinMs: 20, elapsedMs: 0 };
const rounds = (...mebibytes: number[]): Round[] =>
  mebibytes.map((size) => ({ bytes: size * MIB, intervalMs: 1000 }));

test.each<[Round[], string, string]>([
  [rounds(), 'round', 'no round has run yet'],
  [rounds(10), 'final', 'round 1 sent 10 MiB (20 ms of transfer)'],
  [rounds(1000), 'round', 'round 1 sent 1000 MiB (2.0 s of transfer)'],
  [rounds(1000, 750), 'round', 'round 2 sent 750 MiB (1.5 s of transfer)'],
  [
    rounds(1000, 751),
    'give-up',
    'round 2 sent 751 MiB, and the rounds are not converging: the dirty rate is 751 MiB/s',
  ],
  [rounds(1000, 100, 99), 'final', 'round 3 sent 99 MiB, and the rounds are not converging'],
  [rounds(1000, 100, 9), 'final', 'round 3 sent 9.0 MiB (18 ms of transfer)'],
  [
    rounds(1000, 700, 490, 343, 240, 168),
    'final',
    'round 6 sent 168 MiB, and the limit of 6 rounds is reached',
  ],
  [
    rounds(1000, 745, 555, 545.9, 500.1),
    'give-up',
    'round 5 sent 500 MiB, and the rounds are not converging: the dirty rate is 500 MiB/s',
  ],
])('after the rounds %j decides: %s', (completed, kind, reason) => {
  expect(decideNextRound(completed, INPUT)).toEqual({ kind, reason });
});

test('abandons pre-copy at the time limit', () => {
  expect(decideNextRound(rounds(1000, 600), { ...INPUT, elapsedMs: MAX_PRECOPY_MS })).toEqual({
    kind: 'give-up',
    reason: 'round 2 sent 600 MiB, and the time limit is reached after 90 s: the dirty rate is 600 MiB/s',
  });
});

test('computes the dirty rate from the second round on', () => {
  expect([rounds(), rounds(1000), rounds(1000, 50)].map(dirtyRate)).toEqual([undefined, undefined, 50 * MIB]);
  expect(
    dirtyRate([
      { bytes: 5, intervalMs: 0 },
      { bytes: 5, intervalMs: 0 },
    ]),
  ).toBeUndefined();
});

const arbitraryRounds = fc.array(fc.record({ bytes: fc.nat(), intervalMs: fc.nat() }), {
  maxLength: 2 * MAX_ROUNDS,
});

test('limits the rounds, and dumps only if the last round is small or at most half the first round', async () => {
  await fc.assert(
    fc.property(arbitraryRounds, fc.integer({ min: 1 }), (completed, bandwidthBytesPerS) => {
      const next = decideNextRound(completed, { ...INPUT, bandwidthBytesPerS });
      const [first, last] = [completed[0]?.bytes ?? 0, completed.at(-1)?.bytes ?? 0];
      if (completed.length >= MAX_ROUNDS && next.kind === 'round') return false;
      return (
        next.kind !== 'final' || (1000 * last) / bandwidthBytesPerS <= INPUT.copyWithinMs || last <= first / 2
      );
    }),
  );
});
