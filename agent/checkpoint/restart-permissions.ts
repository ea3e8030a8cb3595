// Checks whether a user may restart a checkpoint. A checkpoint records the credentials that the program had
// at the time, so a restart must not give the caller any privilege that the calling process lacks now.
import { refusal, type UserCredentials__Output, type Refusal } from '../../proto';
import { ok, refuse, type Result } from '../../proto/errors';
import { attempt, NO_USER, readProcLink } from '../platform/linux/proc/proc';
import { readProcessSnapshot } from '../platform/linux/proc/process-snapshot';
import { treeUser } from '../platform/linux/proc/credentials';
import type { Manifest } from './store';

const NAMESPACES = ['user', 'pid', 'mnt', 'net'];

/**
 * Returns the reason why the calling process may not restart the checkpoint, or undefined if the restart is
 * allowed.
 */
export function checkCallerMayRestart(manifest: Manifest, callerPid: number): Refusal | undefined {
  const status = attempt(() => readProcessSnapshot(callerPid)?.status);
  const isInOtherNamespace = NAMESPACES.some(
    (name) => readProcLink(callerPid, `ns/${name}`) !== readProcLink(process.pid, `ns/${name}`),
  );
  if (status === undefined || isInOtherNamespace) return refusal('restart-in-container');
  return checkStatusMayRestart(manifest, status);
}

/**
 * Compares the checkpoint's credentials with the caller's /proc/PID/status. Returns the reason for a refusal,
 * or undefined. Pure.
 */
export function checkStatusMayRestart(
  { pid, comm, user, rootOpened = [] }: Pick<Manifest, 'pid' | 'comm' | 'user' | 'rootOpened'>,
  status: string,
): Refusal | undefined {
  const caller = treeUser([status]);
  if (user === null || caller.user === 'root' || caller.reason !== undefined || caller.user.uid !== user.uid)
    return refusal('checkpoint-not-owned', { pid, comm });
  const extraPrivilege = findExtraPrivilege(user, caller.user);
  if (extraPrivilege !== undefined)
    return refusal('restart-needs-privilege', { pid, comm, privilege: extraPrivilege });
  if (/^(NoNewPrivs:\t1|Seccomp:\t[12])$/m.test(status))
    return refusal('restart-caller-confined', { pid, comm });
  const [file] = rootOpened;
  return file === undefined ? undefined : refusal('restart-restricted-file', { pid, comm, path: file.path });
}

/**
 * Returns the manifest for a restart by a caller with the audit login UID `callerLoginUid`. A process without a login
 * UID may choose any, so such a program gets the caller's. CRIU cannot replace another user's login UID. Pure.
 */
export function withCallerLogin(manifest: Manifest, callerLoginUid: number): Result<Manifest> {
  const { pid, comm, user } = manifest;
  const recorded = user?.loginUid;
  if (user === null || recorded === undefined || [recorded, NO_USER].includes(callerLoginUid))
    return ok(manifest);
  return recorded === NO_USER
    ? ok({ ...manifest, user: { ...user, loginUid: callerLoginUid } })
    : refuse('restart-needs-privilege', { pid, comm, privilege: `the login UID ${recorded}` });
}

/**
 * Describes a group or bounding capability that `recorded` has and `current` lacks, or returns undefined if
 * there is none.
 */
export function findExtraPrivilege(
  recorded: UserCredentials__Output,
  current: UserCredentials__Output,
): string | undefined {
  const groups = new Set([current.gid, ...current.groups]);
  const missingGroup = [recorded.gid, ...recorded.groups].find((group) => !groups.has(group));
  if (missingGroup !== undefined) return `group ${missingGroup}`;
  return (BigInt(recorded.bounding) & ~BigInt(current.bounding)) === 0n
    ? undefined
    : 'a larger capability bounding set';
}
