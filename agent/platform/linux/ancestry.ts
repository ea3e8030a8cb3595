// Walks the parent links of the process table (process-table.ts). Users choose the depth of the process tree,
// and can put a cycle into a snapshot by reusing a PID while the agent reads /proc. The code here
// therefore neither recurses nor assumes that a walk ends.

interface Child {
  readonly outerPid: number;
  readonly parentOuterPid: number;
  readonly stat: { readonly startTicks: number };
}

/**
 * Returns the oldest process of each cycle of parent links. The parent of that process has exited, and a
 * younger process has taken the parent's PID.
 *
 * @param changed the PIDs whose links have changed since there was no cycle
 */
export function findOutdatedChildren<Process extends Child>(
  changed: Iterable<number>,
  processes: ReadonlyMap<number, Process>,
): Process[] {
  const walkByPid = new Map<number, number>(); // the first PID of the walk that has reached each process
  const outdated: Process[] = [];
  for (const start of changed) {
    let current = processes.get(start);
    for (
      ;
      current !== undefined && !walkByPid.has(current.outerPid);
      current = processes.get(current.parentOuterPid)
    )
      walkByPid.set(current.outerPid, start);
    if (current !== undefined && walkByPid.get(current.outerPid) === start)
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
