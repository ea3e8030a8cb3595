// Reads the exit statuses of a process's zombies, the children that have exited and have not been reaped.
import { readLockedFile } from './exec-locked-entries';
import { attempt, isZombie, listTasks, parseStat, readStatus } from './proc';
import { readProcFile } from './read-text';

const CORE_DUMP_FLAG = 0x80; // WCOREDUMP

export interface Zombie {
  readonly outerPid: number;
  /** The PID in the zombie's own PID namespace. */
  readonly innerPid: number;
  /** The status as wait(2) reports it. */
  readonly status: number;
}

/** Lists the zombies of a process. The list is complete only if the process is frozen. */
export function readZombies(parentOuterPid: number): Zombie[] {
  return listTasks(parentOuterPid)
    .flatMap(
      (tid) =>
        attempt(() => readProcFile(`/proc/${parentOuterPid}/task/${tid}/children`))?.match(/\d+/g) ?? [],
    )
    .flatMap((child) => readZombie(Number(child)) ?? []);
}

// Returns undefined unless the process is a zombie whose threads have all exited.
function readZombie(outerPid: number): Zombie | undefined {
  const text = readLockedFile(outerPid, 'stat');
  if (text === undefined) return undefined;
  if (!isZombie(parseStat(text))) return undefined;
  const status = Number(text.slice(text.lastIndexOf(')') + 2).split(' ')[52 - 3]); // field 52 of proc(5)
  return { outerPid, innerPid: readStatus(outerPid)?.nsPids.at(-1) ?? outerPid, status };
}

/** Whether the process is a zombie whose status says that it wrote a core dump. */
export function hasDumpedCore(outerPid: number): boolean {
  return ((readZombie(outerPid)?.status ?? 0) & CORE_DUMP_FLAG) !== 0;
}
