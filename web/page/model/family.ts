// Who started a process, and whom it has started. Pure.
import type { ProcessRow } from '../../wire';

export interface Relative {
  readonly relation: 'ancestor' | 'parent' | 'child';
  readonly process: ProcessRow;
}

/** Of the processes that were told, the oldest ancestor first. */
export function familyOf(pid: number, processes: readonly ProcessRow[]): Relative[] {
  const byPid = new Map(processes.map((process) => [process.pid, process]));
  const ancestors: Relative[] = [];
  let process = byPid.get(pid);
  while (process !== undefined) {
    byPid.delete(process.pid); // whatever is told, this ends
    process = byPid.get(process.ppid);
    if (process !== undefined)
      ancestors.unshift({ relation: ancestors.length === 0 ? 'parent' : 'ancestor', process });
  }
  const children = processes.filter(({ ppid }) => ppid === pid);
  return [...ancestors, ...children.map((child): Relative => ({ relation: 'child', process: child }))];
}
