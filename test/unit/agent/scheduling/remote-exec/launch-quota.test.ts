// Tests the per-user quota on the agent's memory that krgrun requests may occupy before their programs start
// on another node.
import { LaunchQuota } from '../../../../../agent/scheduling/remote-exec/launch-quota';

test('shares one quota among all krgrun clients of a user, and frees it when they disconnect', () => {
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
