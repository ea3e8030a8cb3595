// Tests that changes to a process's cgroup limits on the home node reach the remote node where the process
// runs.
import type { CgroupLimits } from '../../../../../agent/platform/linux/cgroup-limits';
import { RemoteTree } from '../../../../../agent/migration/trees/remote-tree';
import { LimitSync } from '../../../../../agent/migration/trees/limit-sync';
import type { HomeRecord } from '../../../../../agent/platform/daemon/record-store';

const [PID, REMOTE_NODE] = [65_602, 2];

/**
 * Polls once for each entry of `limitsPerPoll`, the current limits on the home node. Returns the updates sent
 * to the remote node.
 */
async function sentLimits(
  limitsPerPoll: readonly (CgroupLimits | undefined)[],
  isReached = true,
  isFrozen = false,
): Promise<unknown[]> {
  const sent: unknown[] = [];
  let current: CgroupLimits | undefined;
  const call = (node: number, _name: 'SetLimits', { limits }: { limits: CgroupLimits }): Promise<object> => {
    sent.push([node, limits]);
    return Promise.resolve(isReached ? { ok: true, value: { refusal: null } } : { ok: false });
  };
  const record = { pid: PID, pids: [PID], node: REMOTE_NODE, generation: 1, limits: { cpus: 2, pids: 0 } };
  const tree = new RemoteTree(
    record as unknown as HomeRecord,
    {} as never,
    {} as never,
    { remote_timeout_s: 60 },
    {} as never,
  );
  const update = (_tree: unknown, next: HomeRecord): void => void (tree.record = next);
  const homeLimits = new LimitSync(
    {
      remoteTrees: { all: () => [tree], get: () => tree, update },
      cgroups: { pathOf: () => '/user.slice', limitsAt: () => current },
      peers: { call },
    } as never,
    { containsProcess: () => isFrozen },
  );
  for (current of limitsPerPoll) await homeLimits.poll();
  return sent;
}

test('sends each change once, including the removal of all limits', async () => {
  const half = { cpus: 0.5, memoryBytes: 1 << 30 };
  expect(await sentLimits([{ cpus: 2 }, half, half, undefined, undefined])).toEqual([
    [REMOTE_NODE, half],
    [REMOTE_NODE, {}],
  ]);
});

test('retries a failed update at the next poll', async () => {
  expect(await sentLimits([{ cpus: 1 }, { cpus: 1 }], false)).toHaveLength(2);
});

test('does not send the limits of the freezer cgroup, in which the original awaits its replacement', async () => {
  expect(await sentLimits([undefined], true, true)).toEqual([]);
});
