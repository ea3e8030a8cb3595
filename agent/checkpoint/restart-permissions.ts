// Whether a saved program may be started again by its user: only with rights that he has where he asks for it, for a
// checkpoint remembers those of its time.
import type { UserCredentials__Output } from '../../proto';
import { attempt, readProcLink } from '../platform/linux/proc/proc';
import { readProcessSnapshot } from '../platform/linux/proc/process-snapshot';
import { treeUser } from '../platform/linux/proc/credentials';
import type { Manifest } from './store';

const NAMESPACES = ['user', 'pid', 'mnt', 'net'];
const ASK_ROOT_HINT = 'root can start it again';

/** Why not for the process that asks; undefined: it may be. */
export function checkCallerMayRestart(manifest: Manifest, callerPid: number): string | undefined {
  const status = attempt(() => readProcessSnapshot(callerPid)?.status);
  const isInOtherNamespace = NAMESPACES.some(
    (name) => readProcLink(callerPid, `ns/${name}`) !== readProcLink(process.pid, `ns/${name}`),
  );
  if (status === undefined || isInOtherNamespace) return `you are in a container: ${ASK_ROOT_HINT}`;
  return checkStatusMayRestart(manifest, status);
}

/** The same by /proc/PID/status of that process. Pure. */
export function checkStatusMayRestart(
  { pid, comm, user, rootOpened = [] }: Pick<Manifest, 'pid' | 'comm' | 'user' | 'rootOpened'>,
  status: string,
): string | undefined {
  const label = `${pid} (${comm})`;
  const caller = treeUser([status]);
  if (user === null || caller.user === null || caller.reason !== undefined || caller.user.uid !== user.uid)
    return `${label} is not yours`;
  const extraPrivilege = findExtraPrivilege(user, caller.user);
  if (extraPrivilege !== undefined)
    return `${label} had ${extraPrivilege}, which you have not: ${ASK_ROOT_HINT}`;
  if (/^(NoNewPrivs:\t1|Seccomp:\t[12])$/m.test(status))
    return `you are under a filter or limit of rights that ${label} was not under: ${ASK_ROOT_HINT}`;
  const [file] = rootOpened;
  return file === undefined
    ? undefined
    : `${label} had ${file.path} open, which you may not open: ${ASK_ROOT_HINT}`;
}

/** What these rights have that those of `now` have not; undefined: nothing. */
export function findExtraPrivilege(
  recorded: UserCredentials__Output,
  current: UserCredentials__Output,
): string | undefined {
  const groups = new Set([current.gid, ...current.groups]);
  const missingGroup = [recorded.gid, ...recorded.groups].find((group) => !groups.has(group));
  if (missingGroup !== undefined) return `group ${missingGroup}`;
  return (BigInt(recorded.bounding) & ~BigInt(current.bounding)) === 0n
    ? undefined
    : 'more capabilities within reach';
}
