// Lists the processes that represent a tree on its home node, for permission checks.
import type { AgentContext } from '../../context';
import type { SignalTarget } from '../../platform/native/may-signal';

/**
 * Returns the processes of the tree whose root is `pid`, or their deputies (local stand-ins) if the tree has
 * migrated.
 */
export function treeProcessesAtHome(
  { remoteTrees, table }: Pick<AgentContext, 'remoteTrees' | 'table'>,
  pid: number,
): SignalTarget[] {
  const remoteTree = remoteTrees.get(pid);
  if (remoteTree !== undefined)
    return remoteTree.record.pids.map((treeProcess) => ({
      pid: treeProcess,
      outerPid: remoteTree.outerPid(treeProcess),
    }));
  table.refreshChanged();
  const root = table.byPid(pid);
  return root === undefined
    ? []
    : table.treeOf(root).map((treeProcess) => ({ pid: treeProcess.pid, outerPid: treeProcess.outerPid }));
}
