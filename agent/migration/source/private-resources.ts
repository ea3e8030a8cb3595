// What a frozen member has that is the unit's alone and that its deputy must do without: the far side of its
// terminal, its IPC namespace; and which deputy speaks for a process group.
import type { NodeProcess } from '../../platform/linux/process-table';
import { onePerProcessGroup, readProcLink } from '../../platform/linux/proc/proc';
import { terminalIndex } from '../../platform/linux/terminal';

/** As the deputy is told: KRG_OWN_TTY, KRG_OWN_IPC, KRG_OWN_GROUP. */
export type PrivateResource = 'TTY' | 'IPC' | 'GROUP';

/** By outer PID; to be asked while the members are still the originals. `terminals`: numbers of those whose far side they have. */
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
