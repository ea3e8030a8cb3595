// The files of /proc that the cluster's /proc shows; part of proc.ts. A list of what is allowed, because the
// next kernel may have one more file that blocks or writes when it is read.
import { lstatSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { attempt, listTasks } from './proc';
import { readProcFile, readLongProcFile } from './read-text';

/**
 * Files of a process, and of its threads, beyond stat, status and cmdline; the order is that of the numbers
 * they travel under.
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
/** Links of a process. */
export const VIEW_LINKS = ['exe', 'cwd', 'root'] as const;
/**
 * Those that the kernel tells the user of the process alone, and root. Of `wchan` others get a zero.
 */
export const PRIVATE_FILES: readonly string[] = ['environ', 'io', 'wchan', 'exe', 'cwd', 'root'];
/** Files of the machine that everybody gets, and those for who asks for more. */
export const MACHINE_FILES = ['stat', 'meminfo', 'loadavg', 'uptime'] as const;
export const EXTRA_MACHINE_FILES = ['cpuinfo', 'vmstat'] as const;

/** A file of a process as bytes that are characters (latin1); undefined when there is none. */
export function readViewText(pid: number, name: string, tid = pid): string | undefined {
  const folder = tid === pid ? `/proc/${pid}` : `/proc/${pid}/task/${tid}`;
  // most of all that is read
  if (name === 'stat' || name === 'status') return attempt(() => readProcFile(`${folder}/${name}`));
  if ((VIEW_LINKS as readonly string[]).includes(name))
    return attempt(() => readlinkSync(`${folder}/${name}`));
  if (name === 'fd') return attempt(() => listDescriptors(folder));
  // Of these the kernel hands out more than one page: read to their end.
  if (name === 'environ' || name === 'cmdline') return attempt(() => readLongProcFile(`${folder}/${name}`));
  return attempt(() => readProcFile(`${folder}/${name}`));
}

function listDescriptors(folder: string): string {
  return readdirSync(`${folder}/fd`)
    .map((fd) => `${fd}\t${attempt(() => readlinkSync(`${folder}/fd/${fd}`)) ?? ''}\n`)
    .join('');
}

/** Whose a file of a process is: the kernel gives those of a process that may not be dumped to root. */
export function readViewOwner(pid: number, name: string): { uid: number; gid: number } | undefined {
  return attempt(() => lstatSync(`/proc/${pid}/${name}`));
}

/** The threads of a process but the first. */
export function listOtherThreads(pid: number): number[] {
  return listTasks(pid).filter((tid) => tid !== pid);
}

/** A file of the machine; empty where the kernel has none. */
export function readMachineText(name: string): string {
  return attempt(() => readFileSync(`/proc/${name}`, 'latin1')) ?? '';
}
