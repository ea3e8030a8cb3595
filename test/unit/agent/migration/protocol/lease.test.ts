// Tests when a home node may restart a job from a checkpoint if the job's remote node holds a lease. The
// table gives the seconds since the last renewal, since the agent's last reply, and since the machine became
// unreachable.
import { msUntilRestart } from '../../../../../agent/migration/protocol/lease';

test.each<[string, number, number, number, boolean]>([
  ['the last renewal may still be valid', 25, 25, 25, false],
  ['the lease has expired and the machine is unreachable', 27, 27, 27, true],
  ['the machine is reachable and the agent may return', 27, 27, 0, false],
  ['the agent has not returned within the timeout', 61, 61, 0, true],
  ['the node has recently replied to another request', 27, 3, 3, false],
])('decides whether to restart when %s', (_title, renewedS, silentS, unreachableS, expected) => {
  const now = 1_000_000;
  const view = {
    leaseRenewedMs: now - 1000 * renewedS,
    silentMs: 1000 * silentS,
    unreachableMs: 1000 * unreachableS,
  };
  expect(msUntilRestart(view, now, 60_000) < 0).toBe(expected);
});
