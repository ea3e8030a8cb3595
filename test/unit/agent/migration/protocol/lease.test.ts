// When the home may begin a program again whose host has a lease. In s, for reading.
import { mayRestart } from '../../../../../agent/migration/protocol/lease';

test.each<[string, number, number, number, boolean]>([
  ['its last answer may still be good there', 25, 25, 25, false],
  ['it stands still there by now, and the machine is gone', 27, 27, 27, true],
  ['the machine is there, and its agent may come back', 27, 27, 0, false],
  ['its agent did not come back', 61, 61, 0, true],
  ['it was heard of lately by another way', 27, 3, 3, false],
])('%s', (_title, renewedS, silentS, unreachableS, expected) => {
  const now = 1_000_000;
  const view = {
    leaseRenewedMs: now - 1000 * renewedS,
    silentMs: 1000 * silentS,
    unreachableMs: 1000 * unreachableS,
  };
  expect(mayRestart(view, now, 60_000)).toBe(expected);
});
