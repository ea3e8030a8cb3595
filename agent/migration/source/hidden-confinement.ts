// Keeps a tree from being dumped if /proc does not show its confinement, and a restore would drop it: a Landlock
// domain, or a BPF program or device rule of a cgroup.
//
// The dump checks every thread for Landlock (native/migration/preload/hidden-state.c). The dump's check disturbs no
// program and has no race, but comes after the freeze. A probe before the freeze therefore covers the likely
// cases: an unprivileged thread needs no_new_privs to enter a domain.
//
// The preflight accepts a seccomp filter only if the process's cgroup records that filter as krgrun's, which blocks
// Landlock. The record spares the probe before the freeze, but proves nothing, because a process with UID 0 can join
// any cgroup. The dump therefore checks such a process for Landlock too, and `foreignFilterReason` reads the filter.
import { constants } from 'node:os';
import type { Refusal } from '../../../proto';
import { refusal, RefusalError } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { isDumpedAlive, type Answers } from '../../platform/criu/image-prctl';
import { TimeSlice } from '../../platform/daemon/time-slice';
import { isMappedId } from '../../platform/linux/mapped-users';
import { listTasks, readStatusText } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import {
  createCgroupProbe,
  LANDLOCK,
  probeConfinement,
  rememberLandlocked,
} from '../../platform/native/confinement-probe';
import { hasEnded } from '../preflight/tree-facts';
import { notifyFiltersOf } from '../trees/nested-trees';
import { mayBeInHeldCall } from './cut-calls';
import type { FrozenTree } from './frozen-trees';
import { recordRunningWait, type ThreadWait } from './thread-waits';

type Dependencies = Pick<AgentContext, 'cgroups' | 'guests' | 'nativeDirectory' | 'sleepTimes' | 'table'>;

/**
 * Probes the cgroups of processes, and returns the processes that may leave their cgroups for a freeze cgroup. A
 * process that seems to have exited is omitted, because it could still have started a successor or be revived.
 *
 * @throws {RefusalError} if a cgroup restricts a process, or cannot be probed
 */
export async function checkCgroups(
  agent: Pick<AgentContext, 'cgroups' | 'nativeDirectory'>,
  processes: readonly NodeProcess[],
): Promise<NodeProcess[]> {
  const probe = createCgroupProbe(agent);
  const unconfined: NodeProcess[] = [];
  for (const process of processes) {
    const { pid, outerPid } = process;
    const found = await probe(outerPid);
    if ('error' in found) {
      if (!hasEnded(process)) throw new RefusalError(refusal('cgroup-unknown', { pid, error: found.error }));
    } else if (found.confinement !== undefined)
      throw new RefusalError(refusal('process-confined', { pid, confinement: found.confinement }));
    else unconfined.push(process);
  }
  return unconfined;
}

/**
 * Probes the running tree for Landlock, just before the freeze. Returns a function to call after the freeze, which fails if
 * a process has come to need a probe in the meantime, and the dump's check does not cover the process.
 *
 * @throws {RefusalError} if a process is in a Landlock domain, or cannot be probed
 */
export async function checkForLandlock(agent: Dependencies, root: NodeProcess): Promise<() => void> {
  const probed = new Set<string>();
  const timeSlice = new TimeSlice();
  const notifyFilters = notifyFiltersOf(agent, root);
  const outsider = outsiderOf(root);
  for (const process of agent.table.treeOf(root)) {
    const tids: number[] = [];
    for (const tid of listTasks(process.outerPid)) {
      await timeSlice.yieldIfExpired();
      if (needsProbe(tid, notifyFilters, outsider)) tids.push(tid);
    }
    if (tids.length === 0) continue;
    // A call that waits for a recall ends only with the freeze, so the thread cannot stop for a probe.
    if (mayBeInHeldCall(process) && isCoveredByDump(process, outsider)) continue;
    if (await probeThreads(agent, process, tids)) probed.add(keyOf(process));
  }
  return () => {
    const finalOutsider = outsiderOf(root);
    const missed = agent.table
      .treeOf(root)
      .find(
        (process) =>
          !probed.has(keyOf(process)) &&
          needsProbe(process.outerPid, notifyFilters, finalOutsider) &&
          !isCoveredByDump(process, finalOutsider) &&
          !hasEnded(process),
      );
    if (missed !== undefined)
      throw new RefusalError(
        refusal('landlock-unknown', { pid: missed.pid, error: 'the process started during the check' }),
      );
  };
}

function isCoveredByDump({ outerPid }: NodeProcess, outsider: string | undefined): boolean {
  return listTasks(outerPid).length === 1 && credentialsIn(readStatusText(outerPid)) === outsider;
}

// Returns false if the process seems to have exited. That is no verdict: a process whose main thread has exited
// looks the same, and comes back to life when another thread calls execve(2).
async function probeThreads(agent: Dependencies, process: NodeProcess, tids: number[]): Promise<boolean> {
  const { pid, outerPid, stat } = process;
  for (const tid of tids) recordRunningWait(agent.sleepTimes, outerPid, tid);
  const identity = { outerPid, startTicks: stat.startTicks };
  const found = await probeConfinement(agent.nativeDirectory, identity, 'landlock', tids);
  if (hasEnded(process)) return false;
  if ('error' in found) throw new RefusalError(refusal('landlock-unknown', { pid, error: found.error }));
  if (found.confinement !== undefined)
    throw new RefusalError(refusal('process-confined', { pid, confinement: found.confinement }));
  return true;
}

/**
 * Returns the credentials of the outsider (native/migration/tracing/outsider.h) for the dump of a tree, or undefined if the
 * dump needs no check. A mapped user's user namespace would fail the check even without Landlock.
 */
export function outsiderOf(root: NodeProcess): string | undefined {
  return isMappedId(root.uid) ? undefined : credentialsIn(readStatusText(root.outerPid));
}

/**
 * Returns a refusal if a thread has a seccomp filter other than krgrun's and the shim's. Call after the dump, while
 * the tree is still frozen, because the check stops each filtered thread.
 */
export async function foreignFilterReason(
  agent: Pick<AgentContext, 'cgroups' | 'guests' | 'nativeDirectory'>,
  root: NodeProcess,
  processes: readonly NodeProcess[],
): Promise<Refusal | undefined> {
  const notifyFilters = notifyFiltersOf(agent, root);
  const filtered = processes.filter(({ outerPid }) => countFilters(readStatusText(outerPid)) > notifyFilters);
  if (filtered.length === 0) return undefined;
  const found = await probeConfinement(
    agent.nativeDirectory,
    { outerPid: root.outerPid, startTicks: root.stat.startTicks },
    notifyFilters > 0 ? 'guest-filter' : 'filter',
    filtered.flatMap(({ outerPid }) => listTasks(outerPid)),
  );
  if ('confinement' in found && found.confinement === undefined) return undefined;
  const ended = filtered.find(hasEnded);
  if (ended !== undefined) return refusal('process-exited', { pid: ended.pid });
  return 'error' in found
    ? refusal('landlock-unknown', { pid: root.pid, error: found.error })
    : refusal('seccomp-filter', { pid: root.pid });
}

/**
 * Returns a refusal if the dump of a tree has found a Landlock domain, or has not checked a dumped thread. The
 * preflight of any later attempt then refuses a confined process before the freeze.
 *
 * @param outsider the result of `outsiderOf` with which CRIU was started
 * @param threads all threads of the tree, by their IDs in the images
 */
export function dumpedLandlockReason(
  { record, directory }: FrozenTree,
  root: NodeProcess,
  outsider: string | undefined,
  answers: ReadonlyMap<number, Answers>,
  threads: ReadonlyMap<number, Pick<ThreadWait, 'outerPid' | 'tid'>>,
): Refusal | undefined {
  const differs = (tid: number): boolean => (credentialsIn(readStatusText(tid)) ?? outsider) !== outsider;
  const mainThreads = new Map(
    record.processes.map(({ pid, outerPid, startTicks }) => {
      const imagePid = root.kind === 'guest' ? pid : outerPid;
      return [outerPid, { pid, outerPid, startTicks, imagePid, tid: outerPid, imageTid: imagePid }];
    }),
  );
  // Without an outsider, the dump asks only the main threads.
  const otherThreads = [...threads].flatMap(([imageTid, { outerPid, tid }]) => {
    const main = mainThreads.get(outerPid);
    return main === undefined || outsider === undefined || tid === outerPid
      ? []
      : [{ ...main, tid, imageTid }];
  });
  const asked = [...mainThreads.values(), ...otherThreads];
  for (const { pid, outerPid, startTicks, imagePid, tid, imageTid } of asked) {
    const access = answers.get(imageTid)?.outsiderAccess;
    if (access === undefined && isDumpedAlive(directory, imagePid, imageTid))
      return refusal('landlock-unknown', { pid, error: 'the dump skipped the check' });
    if (access === undefined || outsider === undefined || access === -constants.errno.EFAULT) continue;
    if (access !== -constants.errno.EPERM)
      return refusal('landlock-unknown', { pid, error: `the check returned ${access}` });
    if (differs(root.outerPid)) return refusal('credentials-changed', { pid: record.pid });
    if (differs(tid)) continue; // probed before the freeze
    rememberLandlocked({ outerPid, startTicks });
    return refusal('process-confined', { pid, confinement: LANDLOCK });
  }
  return undefined;
}

// The dump has one outsider, which is of no use for a process of root's with another group or other capabilities.
function needsProbe(tid: number, notifyFilters: number, outsider: string | undefined): boolean {
  const status = readStatusText(tid) ?? '';
  const [own, rootPrefix] = [credentialsIn(status), '0:'];
  const isOtherRoot = own !== outsider && [own, outsider].every((text) => text?.startsWith(rootPrefix));
  return isOtherRoot || (countFilters(status) <= notifyFilters && /^NoNewPrivs:\t1$/m.test(status));
}

// Returns NaN for a process that has exited, or is in seccomp's strict mode.
function countFilters(status: string | undefined): number {
  return Number(/^Seccomp:\t[02]\nSeccomp_filters:\t(\d+)$/m.exec(status ?? '')?.[1]);
}

// Returns the real UID, the real GID and the permitted capabilities in the text of /proc/PID/status.
function credentialsIn(status: string | undefined): string | undefined {
  return /^Uid:\t(\d+).*^Gid:\t(\d+).*^CapPrm:\t(\w+)/ms
    .exec(status ?? '')
    ?.slice(1)
    .join(':');
}

function keyOf({ outerPid, stat }: NodeProcess): string {
  return `${outerPid} ${stat.startTicks}`;
}
