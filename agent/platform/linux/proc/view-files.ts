// Reads the local /proc files that appear in krg's cluster-wide /proc (docs/design/pids-and-proc.md). The
// files are allowlisted, because a future kernel may add a file that blocks or has side effects when read.
import { lstatSync, readFileSync } from 'node:fs';
import { readLockedFile, readProcLinks, readStatText, readStatusFile } from './exec-locked-entries';
import { attempt, listTasks, readStat } from './proc';
import { readProcFile, readLongProcFile } from './read-text';

/**
 * The per-process and per-thread files, in addition to stat, status and cmdline. The order matters, because
 * messages between nodes identify a file by its index.
 */
export const VIEW_FILES = [
  'wchan',
  'cgroup',
  'loginuid',
  'sessionid',
  'limits',
  'oom_score',
  'oom_score_adj',
  'oom_adj',
  'schedstat',
  'autogroup',
  'cpuset',
  'environ',
  'io',
] as const;
/** The per-process symbolic links. */
export const VIEW_LINKS = ['exe', 'cwd', 'root'] as const;
/**
 * The entries that the kernel shows only to the process's owner and to root. Other users read 0 from `wchan`.
 */
export const PRIVATE_FILES: readonly string[] = ['environ', 'io', 'wchan', 'exe', 'cwd', 'root'];
/** The system-wide files that are always sent. `EXTRA_MACHINE_FILES` are sent only on request. */
export const MACHINE_FILES = ['stat', 'meminfo', 'loadavg', 'uptime'] as const;
export const EXTRA_MACHINE_FILES = ['cpuinfo', 'vmstat'] as const;

/**
 * Returns a file of a process or thread, decoded as latin1, or undefined if the file does not exist. For a
 * link, returns the target.
 */
export function readViewText(pid: number, name: string, tid = pid): string | undefined {
  const folder = tid === pid ? `/proc/${pid}` : `/proc/${pid}/task/${tid}`;
  // These two files account for most reads, so they are tested first.
  if (name === 'stat') return tid === pid ? readStatText(pid) : readLockedFile(pid, `task/${tid}/stat`);
  if (name === 'status') return attempt(() => readStatusFile(folder));
  if ((VIEW_LINKS as readonly string[]).includes(name))
    return readProcLinks(pid, [tid === pid ? name : `task/${tid}/${name}`])[0];
  // These files can exceed one page and need several reads.
  if (name === 'environ' || name === 'cmdline') return attempt(() => readLongProcFile(`${folder}/${name}`));
  return attempt(() => readProcFile(`${folder}/${name}`));
}

/** Returns the owner of a file in /proc/PID. The owner is root if the process is non-dumpable. */
export function readViewOwner(pid: number, name: string): { uid: number; gid: number } | undefined {
  return attempt(() => lstatSync(`/proc/${pid}/${name}`));
}

/**
 * Returns a value that changes when the PID passes to another process, or the process's private files to
 * another owner. Data from an asynchronous read has a known owner only if the value is equal before and after.
 */
export function readOwnerStamp(pid: number): string {
  const owner = readViewOwner(pid, 'environ');
  return `${readStat(pid)?.startTicks}:${owner?.uid}:${owner?.gid}`;
}

/** Lists the threads of a process, except the main thread. */
export function listOtherThreads(pid: number): number[] {
  return listTasks(pid).filter((tid) => tid !== pid);
}

/** Returns a system-wide file of /proc, or an empty string if the kernel has no such file. */
export function readMachineText(name: string): string {
  return attempt(() => readFileSync(`/proc/${name}`, 'latin1')) ?? '';
}
