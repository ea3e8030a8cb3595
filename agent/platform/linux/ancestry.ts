// Walks the parent links of the process table (process-table.ts). Users choose the depth of the process tree,
// and can put a cycle into a snapshot by reusing a PID while the agent reads /proc. The functions here
// therefore neither recurse nor assume that a walk ends.

interface Child {
  readonly outerPid: number;
  readonly parentOuterPid: number;
  readonly stat: { readonly startTicks: number };
}

/** Orders the `listed` PIDs so that each PID follows the parent that it has in `processes`. */
export function orderParentsFirst(
  listed: readonly number[],
  processes: ReadonlyMap<number, Child>,
): number[] {
  const remaining = new Set(listed);
  const ordered: number[] = [];
  const chain: number[] = [];
  for (const start of listed) {
    for (let pid = start; remaining.delete(pid); pid = processes.get(pid)?.parentOuterPid ?? 0)
      chain.push(pid);
    for (let pid = chain.pop(); pid !== undefined; pid = chain.pop()) ordered.push(pid);
  }
  return ordered;
}

/**
 * Returns the oldest process of each cycle of parent links. The parent of that process has exited, and a
 * younger process has taken the parent's PID.
 */
export function findOutdatedChildren<Process extends Child>(
  processes: ReadonlyMap<number, Process>,
): Process[] {
  const walkByPid = new Map<number, number>(); // the first PID of the walk that has reached each process
  const outdated: Process[] = [];
  for (const start of processes.values()) {
    let current: Process | undefined = start;
    for (
      ;
      current !== undefined && !walkByPid.has(current.outerPid);
      current = processes.get(current.parentOuterPid)
    )
      walkByPid.set(current.outerPid, start.outerPid);
    if (current !== undefined && walkByPid.get(current.outerPid) === start.outerPid)
      outdated.push(oldestInCycle(current, processes));
  }
  return outdated;
}

function oldestInCycle<Process extends Child>(
  first: Process,
  processes: ReadonlyMap<number, Process>,
): Process {
  const parentOf = (process: Process): Process => processes.get(process.parentOuterPid) ?? first;
  let oldest = first;
  for (let current = parentOf(first); current !== first; current = parentOf(current))
    if (current.stat.startTicks < oldest.stat.startTicks) oldest = current;
  return oldest;
}
