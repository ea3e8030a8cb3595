// Finds the resources of a frozen process that need special handling by its deputy, the relay that replaces
// the process on the home node. The deputy must do without a terminal whose pty master belongs to the process
// tree, and must leave the tree's private IPC namespace. One deputy per process group also forwards the
// group's signals.
import type { NodeProcess } from '../../platform/linux/process-table';
import { onePerProcessGroup, readProcLink } from '../../platform/linux/proc/proc';
import { terminalIndex } from '../../platform/linux/terminal';

/** Each value sets one flag in the deputy's DeputyPlan message. */
export type PrivateResource = 'TTY' | 'IPC' | 'GROUP';

/**
 * Returns the private resources of each process, keyed by outer PID (the PID in the agent's namespace). Call
 * before the processes become deputies.
 *
 * @param terminals the numbers of the ptys whose master the tree holds
 */
export function findPrivateResources(
  processes: readonly NodeProcess[],
  terminals: ReadonlySet<number>,
): Map<number, PrivateResource[]> {
  const nodeIpcNamespace = readProcLink('self', 'ns/ipc');
  const groupRepresentatives = new Set(onePerProcessGroup(processes));
  return new Map(
    processes.map((process) => {
      const ipc = readProcLink(process.outerPid, 'ns/ipc') ?? nodeIpcNamespace;
      return [
        process.outerPid,
        [
          ...(terminals.has(terminalIndex(process.stat.ttyNr)) ? ['TTY' as const] : []),
          ...(ipc === nodeIpcNamespace ? [] : ['IPC' as const]),
          ...(groupRepresentatives.has(process) ? ['GROUP' as const] : []),
        ],
      ];
    }),
  );
}
