// Reads the hard resource limits of a process tree (getrlimit(2)). The restored processes may not exceed
// them.
import { attempt } from './proc';
import { readProcFile } from './read-text';
import type { Owner } from '../../../../proto';
import { isUnchanged, processRef, type ListedProcess } from './process-ref';

const RESOURCE_COUNT = 16; // RLIM_NLIMITS
const HARD_COLUMN = 47; // in each line of /proc/PID/limits
const UNLIMITED = -1;

/**
 * Returns the highest hard limit among the processes for each resource, in the kernel's order. -1 means
 * unlimited, and also stands for a limit too large for a JavaScript number. A process that has gained
 * privileges or exited does not count.
 */
export function readHardLimits(processes: readonly ListedProcess[], owner: Owner): number[] {
  const highest = Array.from({ length: RESOURCE_COUNT }, () => 0);
  for (const process of processes) {
    const lines = attempt(() => readProcFile(`/proc/${process.outerPid}/limits`))?.split('\n') ?? [];
    if (!isUnchanged(processRef(process, owner))) continue;
    for (const [resource, line] of lines.slice(1, 1 + RESOURCE_COUNT).entries()) {
      const limit = line[HARD_COLUMN] === 'u' ? Infinity : Number.parseInt(line.slice(HARD_COLUMN), 10) || 0;
      highest[resource] = Math.max(highest[resource] ?? 0, limit);
    }
  }
  return highest.map((limit) => (Number.isSafeInteger(limit) ? limit : UNLIMITED));
}
