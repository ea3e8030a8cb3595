// Tests the errors and the waiting when the processes of a tree cannot be moved into the freezer cgroup.
import type { NodeProcess } from '../../../../../agent/platform/linux/process-table';
import { readStat } from '../../../../../agent/platform/linux/proc/proc';
import { freezeTree } from '../../../../../agent/migration/source/freeze-tree';
import type { FrozenTree, FrozenTrees } from '../../../../../agent/migration/source/frozen-trees';
import type { AgentContext } from '../../../../../agent/context';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const OWN_START_TICKS = readStat(process.pid)?.startTicks ?? 0;

/** Tries to freeze a tree. `members` returns the tree's processes at each scan. */
function freeze(startTicks: number, members: () => readonly NodeProcess[]): Promise<void> {
  const root = { pid: 65_602, outerPid: process.pid, stat: { startTicks } } as NodeProcess;
  const table = { refreshChanged: () => undefined, treeOf: members };
  const agent = {
    table,
    guests: new Map(),
    cgroups: { pathOf: () => undefined, plainPathOf: () => '/' },
  } as unknown as AgentContext;
  const tree = {
    record: { isOriginal: true, origins: {} },
    freezeCgroup: '/nowhere',
  } as unknown as FrozenTree;
  return freezeTree(agent, { update: () => undefined } as unknown as FrozenTrees, tree, root);
}

test('reports a killed process as exited, not as forking too fast', async () => {
  // another process has reused the PID
  const reusedPidFreeze = freeze(OWN_START_TICKS - 1, () => [{ outerPid: process.pid } as NodeProcess]);
  await expect(reusedPidFreeze).rejects.toMatchObject({ refusal: refusalLike('process-exited', 65602) });
});

test('waits for an exiting child that needs CPU time to finish', async () => {
  const exitAtMs = performance.now() + 500;
  const exitingProcesses = [{ outerPid: process.pid } as NodeProcess];
  const frozen = freeze(OWN_START_TICKS, () => (performance.now() < exitAtMs ? exitingProcesses : []));
  // This error shows that the wait has ended: the next step tries to freeze the nonexistent cgroup.
  await expect(frozen).rejects.toThrow(/ENOENT.*\/nowhere/);
});
