// Runs the helper krg-confinement, which finds the confinement that /proc does not show: a Landlock domain,
// a seccomp filter other than krgrun's, or a BPF program of a cgroup. For the first two, the helper stops each
// thread briefly with ptrace.
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { createDeviceCheck } from '../linux/device-cgroup';
import type { Cgroups } from '../linux/cgroups';
import { execFile, ProgramFailure } from '../linux/child-process';
import { attempt } from '../linux/proc/proc';
import { refSuffix } from '../linux/proc/process-ref';

const BACKSTOP_TIMEOUT_MS = 30_000; // the helper itself gives up on a thread after 5 s
const MAX_REMEMBERED_PROCESSES = 4096;
const CGROUP_RESULT_TTL_MS = 5_000;

/** The descriptions of the helper's findings, by exit status (native/migration/confinement/main.c). */
export const LANDLOCK = 'a Landlock domain';
const FINDINGS: ReadonlyMap<number | null, string> = new Map([
  [3, LANDLOCK],
  [4, 'a seccomp filter'],
  [5, 'a BPF program of its cgroup, as from IPAddressDeny= or DeviceAllow='],
]);

/** A process in the agent's PID namespace. The start time distinguishes successive holders of the PID. */
export interface ProcessIdentity {
  readonly outerPid: number;
  readonly startTicks: number;
  /** The inode number of /proc/PID, which also distinguishes holders that started in the same clock tick. */
  readonly procInode?: number;
}

/** `confinement` is undefined if the helper found none. `error` says why the helper could not tell. */
export type ProbeResult = { readonly confinement: string | undefined } | { readonly error: string };

const running = new Map<number, { readonly key: string; readonly result: Promise<ProbeResult> }>();
const knownLandlocked = new Map<number, number>();
/** Recent results by the cgroup's inode number, which the kernel never reuses. */
const cgroupResults = new Map<bigint, Promise<ProbeResult>>();

/** Returns whether an earlier probe found the process in a Landlock domain, which a process cannot leave. */
export function isKnownLandlocked({ outerPid, startTicks }: ProcessIdentity): boolean {
  return knownLandlocked.get(outerPid) === startTicks;
}

/** Records for `isKnownLandlocked` that the process is in a Landlock domain. */
export function rememberLandlocked({ outerPid, startTicks }: ProcessIdentity): void {
  if (knownLandlocked.size >= MAX_REMEMBERED_PROCESSES) knownLandlocked.clear();
  knownLandlocked.set(outerPid, startTicks);
}

/**
 * Probes threads of a process, by default the main thread. Never rejects. Probes of one process run one at a
 * time, because a thread can have only one tracer.
 *
 * @param scope `all` also requires that krgrun's filter is the only seccomp filter. `guest` does the
 *   same for a process that also has the filter for kill(2). `filter` and `guest-filter` skip the check for
 *   Landlock, and accept frozen threads of several processes.
 */
export async function probeConfinement(
  nativeDirectory: string,
  process: ProcessIdentity,
  scope: 'landlock' | 'all' | 'guest' | 'filter' | 'guest-filter',
  tids: readonly number[] = [process.outerPid],
): Promise<ProbeResult> {
  const { outerPid, startTicks, procInode } = process;
  const args = [scope, `${outerPid}${refSuffix({ outerPid, startTicks, uid: 0 })}`, ...tids.map(String)];
  const key = [procInode, ...args].join(' ');
  for (let other = running.get(outerPid); other !== undefined; other = running.get(outerPid)) {
    if (other.key === key) return other.result;
    await other.result;
  }
  const result = runHelper(nativeDirectory, args).then((found) => {
    running.delete(outerPid);
    if ('confinement' in found && found.confinement === LANDLOCK) rememberLandlocked(process);
    return found;
  });
  running.set(outerPid, { key, result });
  return result;
}

interface CgroupContext {
  readonly cgroups: Cgroups;
  readonly nativeDirectory: string;
}

/**
 * Returns a function that checks whether a process's cgroups have a BPF program or a device rule that the agent's
 * cgroups lack. The result may be a few seconds old. The function never rejects, and returns an error for a process
 * that has exited. The function caches a list of
 * processes, so create a new function for any process that starts later.
 */
export function createCgroupProbe(context: CgroupContext): (outerPid: number) => Promise<ProbeResult> {
  let hasDeviceRestrictions: ReturnType<typeof createDeviceCheck> | undefined;
  return async (outerPid) => {
    try {
      hasDeviceRestrictions ??= createDeviceCheck();
      if (await hasDeviceRestrictions(outerPid)) return { confinement: 'a cgroup that restricts devices' };
    } catch (error) {
      return { error: (error as Error).message };
    }
    return probeBpfPrograms(context, outerPid);
  };
}

async function probeBpfPrograms(
  { cgroups, nativeDirectory }: CgroupContext,
  outerPid: number,
): Promise<ProbeResult> {
  const [path, agentPath] = [cgroups.plainPathOf(outerPid), cgroups.plainPathOf(process.pid)];
  const inode = path === undefined ? undefined : attempt(() => statSync(path, { bigint: true }).ino);
  if (path === undefined || agentPath === undefined || inode === undefined)
    return { error: 'its cgroup no longer exists' };
  if (path === agentPath) return { confinement: undefined };
  const recent = cgroupResults.get(inode);
  if (recent !== undefined) return recent;
  const result = runHelper(nativeDirectory, ['cgroup', path, agentPath]).then((found) => {
    setTimeout(() => cgroupResults.delete(inode), 'error' in found ? 0 : CGROUP_RESULT_TTL_MS).unref();
    return found;
  });
  cgroupResults.set(inode, result);
  return result;
}

async function runHelper(nativeDirectory: string, args: readonly string[]): Promise<ProbeResult> {
  try {
    const options = { timeout: BACKSTOP_TIMEOUT_MS, killSignal: 'SIGKILL' } as const;
    await execFile(join(nativeDirectory, 'krg-confinement'), args, options);
    return { confinement: undefined };
  } catch (error) {
    if (!(error instanceof ProgramFailure)) return { error: String(error) };
    const confinement = FINDINGS.get(error.code);
    const message = error.stderr.trim().replace(/^krg-confinement: /, '');
    return confinement === undefined ? { error: message || 'the check timed out' } : { confinement };
  }
}
