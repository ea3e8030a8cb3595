// Finds the ancestors and children of a process, for the process panel of krgview's page.
import type { ProcessRow } from '../../wire';

export interface Relative {
  readonly relation: 'ancestor' | 'parent' | 'child';
  readonly process: ProcessRow;
}

/** Returns the relatives of `pid` within `processes`: the ancestors, oldest first, then the children. */
export function familyOf(pid: number, processes: readonly ProcessRow[]): Relative[] {
  const byPid = new Map(processes.map((process) => [process.pid, process]));
  const ancestors: Relative[] = [];
  let process = byPid.get(pid);
  while (process !== undefined) {
    byPid.delete(process.pid); // ends the loop even if the parent links form a cycle
    process = byPid.get(process.ppid);
    if (process !== undefined)
      ancestors.unshift({ relation: ancestors.length === 0 ? 'parent' : 'ancestor', process });
  }
  const children = processes.filter(({ ppid }) => ppid === pid);
  return [...ancestors, ...children.map((child): Relative => ({ relation: 'child', process: child }))];
}
