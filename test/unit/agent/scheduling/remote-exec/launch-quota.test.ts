// What the programs of one user may have in the agent's memory before they begin elsewhere.
import { LaunchQuota } from '../../../../../agent/scheduling/remote-exec/launch-quota';

test('a user has one share for all his krgruns, and it is free again when they are gone', () => {
  const quota = new LaunchQuota();
  const releases: (() => void)[] = [];
  const client = { onceClosed: (callback: () => void) => void releases.push(callback) };
  const maxBytes = 8 << 20;
  const reserveUntilFull = (uid: number): number => {
    for (let count = 0; ; count++) if (!quota.reserve(uid, maxBytes, client)) return count;
  };
  expect([reserveUntilFull(1000), reserveUntilFull(1001)]).toEqual([4, 4]);
  releases.splice(0, 2).forEach((release) => release());
  expect([reserveUntilFull(1000), reserveUntilFull(1001)]).toEqual([2, 0]);
});
