// When a unit cannot be gathered for a freeze, and what is said then.
import type { NodeProcess } from '../../../../../agent/platform/linux/process-table';
import { readStat } from '../../../../../agent/platform/linux/proc/proc';
import { freezeTree } from '../../../../../agent/migration/source/freeze-tree';
import type { FrozenTree, FrozenTrees } from '../../../../../agent/migration/source/frozen-trees';
import type { AgentContext } from '../../../../../agent/context';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const OWN_START_TICKS = readStat(process.pid)?.startTicks ?? 0;

/** `members`: what is found of it at each look. */
function freeze(startTicks: number, members: () => readonly NodeProcess[]): Promise<void> {
  const root = { pid: 65_602, outerPid: process.pid, stat: { startTicks } } as NodeProcess;
  const table = { refreshChanged: () => undefined, treeOf: members };
  const agent = { table, guests: new Map(), cgroups: { pathOf: () => undefined } } as unknown as AgentContext;
  const tree = {
    record: { isOriginal: true, origins: {} },
    freezeCgroup: '/nowhere',
  } as unknown as FrozenTree;
  return freezeTree(agent, { update: () => undefined } as unknown as FrozenTrees, tree, root);
}

test('a program that was killed meanwhile has ended, and does not fork too fast', async () => {
  const reusedPidFreeze = freeze(OWN_START_TICKS - 1, () => [{ outerPid: process.pid } as NodeProcess]); // by now it has its PID
  await expect(reusedPidFreeze).rejects.toMatchObject({ refusal: refusalLike('process-exited', 65602) });
});

test('a child that waits for a CPU to end on is waited for', async () => {
  const exitAtMs = performance.now() + 500;
  const exitingProcesses = [{ outerPid: process.pid } as NodeProcess];
  const frozen = freeze(OWN_START_TICKS, () => (performance.now() < exitAtMs ? exitingProcesses : []));
  await expect(frozen).rejects.toThrow(/ENOENT.*\/nowhere/); // which is frozen next
});
