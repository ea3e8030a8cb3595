// Preflight check for confinement that a migration or a restart would drop: a security label, or a Landlock
// domain that an earlier probe has found (agent/migration/source/hidden-confinement.ts). Also refuses subordinate
// UIDs, which belong to other users on other nodes. Also refuses processes whose memory their user may not
// read. tree-facts.ts checks namespaces and seccomp.
import { refusal, type Refusal } from '../../../proto/errors';
import {
  isNonDumpable,
  readLoginUid,
  readProcLink,
  readStatusText,
  MAX_THREAD_STATUS_BYTES,
  readThreadStatuses,
  type ProcMap,
} from '../../platform/linux/proc/proc';
import { hasFileCapabilities, treeUser, type TreeUser } from '../../platform/linux/proc/credentials';
import { isMappedId } from '../../platform/linux/mapped-users';
import type { NodeProcess } from '../../platform/linux/process-table';
import { subordinateGroupReason, subordinateOwnerOf } from '../../platform/linux/subordinate-ids';
import { isKnownLandlocked, LANDLOCK } from '../../platform/native/confinement-probe';
import { unlessStalled } from '../../platform/linux/proc/exec-locked-entries';
import { wasExecutedByNonRoot, wasStartedByUser } from '../../platform/linux/proc/process-ref';
import type { FoundFile, UserFiles } from '../../platform/native/user-files';
import { groupListReason, pendingTrapReason } from './process-limits';

/** Returns a refusal if the process must keep running where it is, and undefined otherwise. */
export function confinementReason({ pid, outerPid, uid, kind, stat }: NodeProcess): Refusal | undefined {
  if (isKnownLandlocked({ outerPid, startTicks: stat.startTicks }))
    return refusal('process-confined', { pid, confinement: LANDLOCK });
  return kind === 'local' && subordinateOwnerOf(uid) !== undefined
    ? refusal('subordinate-uid', { uid })
    : undefined;
}

/** Returns a refusal if a process has a confining security label, or if its label is unknown. */
export async function labelReason(
  { labels }: Pick<UserFiles, 'labels'>,
  processes: readonly NodeProcess[],
): Promise<Refusal | undefined> {
  const results = await labels.probe(processes);
  for (const [index, { pid, outerPid }] of processes.entries()) {
    const found = results[index] ?? { confinement: undefined };
    // A process that has exited has neither a label nor an executable.
    if ('error' in found && readProcLink(outerPid, 'exe') !== undefined)
      return refusal('process-confined', { pid, confinement: 'a security label that cannot be read' });
    if ('confinement' in found && found.confinement !== undefined)
      return refusal('process-confined', { pid, confinement: found.confinement });
  }
  return undefined;
}

/**
 * Returns a refusal if a mapped user's tree has a mapping without a path, which includes shared anonymous memory.
 * In a user namespace, CRIU may not open /proc/PID/map_files, and its fallback restores such mappings wrongly.
 */
export function namelessMappingReason({ uid }: NodeProcess, maps: readonly ProcMap[]): Refusal | undefined {
  const nameless = isMappedId(uid) ? maps.find(({ path }) => path.endsWith(' (deleted)')) : undefined;
  return nameless && refusal('mapped-guest-memory', { path: nameless.path });
}

function userOfThreads(processes: readonly NodeProcess[], statuses: readonly string[]): TreeUser {
  const found = treeUser(
    statuses,
    processes.map(({ outerPid }) => readLoginUid(outerPid)),
  );
  return statuses.length > 0
    ? found
    : { ...found, reason: refusal('process-exited', { pid: processes[0]?.pid ?? 0 }) };
}

/**
 * Determines the user of a tree from all threads, because each thread has its own credentials.
 * Refuses a tree with memory that the kernel hides from the user. CRIU has
 * only the user's credentials, and may not trace such a process.
 * Also refuses the state in the same status files that CRIU cannot dump: too many groups, or a pending SIGTRAP.
 */
export async function readTreeCredentials(
  files: Pick<UserFiles, 'followFor'>,
  processes: readonly NodeProcess[],
): Promise<TreeUser> {
  let remainingBytes = MAX_THREAD_STATUS_BYTES;
  const threads = processes.map(({ pid, outerPid }) => {
    const statuses = readThreadStatuses(outerPid, remainingBytes);
    remainingBytes -= statuses.reduce((sum, { length }) => sum + length, 0);
    return { pid, statuses };
  });
  const found = userOfThreads(
    processes,
    threads.flatMap(({ statuses }) => statuses),
  );
  const { user } = found;
  if (found.reason !== undefined) return found;
  for (const { pid, statuses } of threads) {
    const reason = groupListReason(pid, statuses) ?? pendingTrapReason(pid, statuses);
    if (reason !== undefined) return { user, reason };
  }
  if (user === 'root') return { user, reason: confinedRootReason(threads) ?? setuidRootReason(processes) };
  const groupReason = processes[0]?.kind === 'local' ? subordinateGroupReason(user) : undefined;
  if (groupReason !== undefined) return { user, reason: groupReason };
  const nonDumpable = processes.filter(({ outerPid }) => isNonDumpable(outerPid, user.uid));
  const programs = await files.followFor(
    user,
    nonDumpable.map(({ outerPid }) => `/proc/${outerPid}/exe`),
  );
  // An exiting process has no memory left, and so counts as non-dumpable.
  const hidden = nonDumpable.find(
    ({ outerPid }, index) =>
      !(wasStartedByUser(outerPid, user.uid) && isReadableBy(user.uid, programs[index])) &&
      readProcLink(outerPid, 'exe') !== undefined,
  );
  return hidden === undefined
    ? { user, reason: nonDumpableReason(nonDumpable) }
    : { user, reason: refusal('setuid-program', { pid: hidden.pid, comm: hidden.stat.comm }) };
}

function nonDumpableReason(nonDumpable: readonly NodeProcess[]): Refusal | undefined {
  const found = nonDumpable.find(({ outerPid }) => readProcLink(outerPid, 'exe') !== undefined);
  return found && refusal('non-dumpable', { pid: found.pid, comm: found.stat.comm });
}

function isReadableBy(uid: number, file: FoundFile | undefined): boolean {
  return file !== undefined && (file.uid === uid || file.mayRead);
}

// The user who executed a setuid program has chosen the descriptors that root's CRIU would dump and reopen.
function setuidRootReason(processes: readonly NodeProcess[]): Refusal | undefined {
  for (const { pid, outerPid } of processes) {
    const isElevated = unlessStalled(() => wasExecutedByNonRoot(outerPid));
    if (isElevated === undefined) return refusal('stalled-in-execve', { pid });
    if (isElevated) return refusal('elevated-program', { pid });
  }
  return undefined;
}

// CRIU reopens the files of root's trees with all capabilities, and follows the symbolic links of UID 0.
function confinedRootReason(
  threads: readonly { pid: number; statuses: readonly string[] }[],
): Refusal | undefined {
  const agentStatus = readStatusText(process.pid) ?? '';
  const confined = threads.find(({ statuses }) => !hasFileCapabilities(statuses, agentStatus));
  return confined && refusal('root-lacks-capabilities', { pid: confined.pid });
}
