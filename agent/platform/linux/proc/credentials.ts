// Derives the credentials (user, groups and Linux capabilities) of a process tree from /proc/PID/status. The
// agent uses the result to decide whether the tree can migrate, and as which user. Does no I/O.
import type { Owner, UserCredentials__Output } from '../../../../proto';
import { refusal, type Refusal } from '../../../../proto/errors';

/**
 * CAP_WAKE_ALARM, which systemd grants to every local login session. The capability gives no access to
 * anything, so krg ignores it.
 */
export const HARMLESS_CAPABILITIES = 1n << 35n;

/** The credentials that determine file access. */
export type FileUser = Omit<UserCredentials__Output, 'bounding'>;

const NOBODY = { uid: 65_534, gid: 65_534, groups: [], bounding: 0 };

/** Returns the IDs with which a helper acts for `user`. */
export function idsOf(user: FileUser | 'root'): FileUser {
  return user === 'root' ? { uid: 0, gid: 0, groups: [] } : user;
}

export interface TreeUser {
  /** The credentials that all processes of the tree share. Those of nobody if they differ or are unknown. */
  readonly user: UserCredentials__Output | 'root';
  /**
   * Set if the tree does not have the plain credentials of one user, for example because a shell has started
   * a setuid program.
   */
  readonly reason?: Refusal;
}

/**
 * Determines the user of a process tree from the /proc/PID/status texts of its processes.
 *
 * @param loginUids the login UIDs of the processes. Without any, a restore or launch uses the user's UID.
 */
export function treeUser(
  statuses: readonly string[],
  loginUids: readonly (number | undefined)[] = [],
): TreeUser {
  if (statuses.length > 0 && statuses.every((status) => statusNumbers(status, 'Uid')[0] === 0))
    return { user: 'root' };
  const [user, ...others] = statuses.map(credentialsOf);
  const [loginUid = user?.uid, ...otherLoginUids] = new Set(loginUids.filter((uid) => uid !== undefined));
  if (
    user === undefined ||
    otherLoginUids.length > 0 ||
    others.some((other) => JSON.stringify(other) !== JSON.stringify(user))
  )
    return { user: NOBODY, reason: refusal('mixed-credentials') };
  if (statuses.some(hasCapabilities)) return { user, reason: refusal('extra-linux-capabilities') };
  const noNewPrivs = statuses.every((status) => statusField(status, 'NoNewPrivs') === '1');
  return {
    user: { ...user, ...(noNewPrivs ? { noNewPrivs } : {}), ...(loginUid === user.uid ? {} : { loginUid }) },
  };
}

/** Converts the `user` that this node has read from its own kernel. Use `ownerOf` for any other source. */
export function toOwner(user: TreeUser['user']): Owner {
  return user === 'root' ? { kind: 'root' } : { kind: 'user', credentials: user };
}

/** Returns the capability bounding set in the text of /proc/PID/status. */
export function boundingSetIn(status: string): number {
  return Number(BigInt(`0x${statusField(status, 'CapBnd')}`));
}

// The capabilities that affect file access, as in native/sandbox/homefs/home/home.c: CHOWN, DAC_OVERRIDE,
// DAC_READ_SEARCH, FOWNER, FSETID, LINUX_IMMUTABLE, MKNOD and SETFCAP.
const FILE_CAPABILITIES = 0x1fn | (1n << 9n) | (1n << 27n) | (1n << 31n);

/**
 * Checks whether a tree of root's may use homefs, the file server through which a migrated process accesses
 * the files of its original node. The server would act with root's full file access. Every process must
 * therefore have only root's user and group IDs, and all the file capabilities that the agent has.
 *
 * @returns the reason for a refusal, or undefined if the tree qualifies
 */
export function rootHomefsRefusalReason(
  statuses: readonly string[],
  agentStatus: string,
): string | undefined {
  const isRoot = (status: string): boolean =>
    [...statusNumbers(status, 'Uid'), ...statusNumbers(status, 'Gid')].every((id) => id === 0);
  if (!statuses.every(isRoot)) return 'the process tree mixes root and non-root credentials';
  return hasFileCapabilities(statuses, agentStatus)
    ? undefined
    : 'the process runs as root but has dropped some file capabilities';
}

/** Returns whether every thread may use all the capabilities with which the agent can access files. */
export function hasFileCapabilities(statuses: readonly string[], agentStatus: string): boolean {
  const permitted = (status: string): bigint => BigInt(`0x${statusField(status, 'CapPrm')}`);
  const needed = permitted(agentStatus) & FILE_CAPABILITIES;
  return statuses.every((status) => (needed & ~permitted(status)) === 0n);
}

// Returns undefined if the real, effective, saved and file system IDs are not all equal.
function credentialsOf(status: string): UserCredentials__Output | undefined {
  const [uids, gids] = [new Set(statusNumbers(status, 'Uid')), new Set(statusNumbers(status, 'Gid'))];
  const [[uid = 0], [gid = 0]] = [[...uids], [...gids]];
  const bounding = boundingSetIn(status);
  return uids.size === 1 && gids.size === 1
    ? { uid, gid, groups: statusNumbers(status, 'Groups'), bounding }
    : undefined;
}

function hasCapabilities(status: string): boolean {
  return ['CapInh', 'CapPrm', 'CapEff', 'CapAmb'].some(
    (set) => (BigInt(`0x${statusField(status, set)}`) & ~HARMLESS_CAPABILITIES) !== 0n,
  );
}

function statusNumbers(status: string, name: string): number[] {
  return statusField(status, name).split(/\s+/).filter(Boolean).map(Number);
}

function statusField(status: string, name: string): string {
  return new RegExp(`^${name}:[ \\t]*(.*)$`, 'm').exec(status)?.[1]?.trim() ?? '0';
}
