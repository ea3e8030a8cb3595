// Whose rights processes have: users, groups and capabilities as the kernel tells them. Pure.
import type { UserCredentials__Output } from '../../../../proto';
import { refusal, type Refusal } from '../../../../proto/errors';

/** CAP_WAKE_ALARM, which systemd gives to everybody who sits at a machine: it opens nothing. */
export const HARMLESS_CAPABILITIES = 1n << 35n;

/** Who that is to a file system. */
export type FileUser = Omit<UserCredentials__Output, 'bounding'>;

export interface TreeUser {
  /** The rights that all its processes have; null: they are root's. */
  readonly user: UserCredentials__Output | null;
  /** Why it is nobody's alone, as a shell is that has started a setuid program. */
  readonly reason?: Refusal;
}

/** Whose a unit is, by /proc/PID/status of its processes. */
export function treeUser(statuses: readonly string[]): TreeUser {
  if (statuses.every((status) => statusNumbers(status, 'Uid')[0] === 0)) return { user: null };
  const [user, ...others] = statuses.map(credentialsOf);
  if (user === undefined || others.some((other) => JSON.stringify(other) !== JSON.stringify(user)))
    return { user: null, reason: refusal('mixed-credentials') };
  return statuses.some(hasCapabilities) ? { user, reason: refusal('extra-linux-capabilities') } : { user };
}

// CHOWN, DAC_OVERRIDE, DAC_READ_SEARCH, FOWNER, FSETID, LINUX_IMMUTABLE, MKNOD, SETFCAP: native/homefs/home/home.c
const FILE_CAPABILITIES = 0x1fn | (1n << 9n) | (1n << 27n) | (1n << 31n);

/**
 * Why processes of root's cannot be served root's files: to these not all of them are root, or not with all the
 * rights that this one has; undefined: they can.
 */
export function rootHomefsRefusalReason(
  statuses: readonly string[],
  agentStatus: string,
): string | undefined {
  const isRoot = (status: string): boolean =>
    [...statusNumbers(status, 'Uid'), ...statusNumbers(status, 'Gid')].every((id) => id === 0);
  if (!statuses.every(isRoot)) return 'the process tree mixes root and non-root credentials';
  const fileCapabilities = (status: string): bigint =>
    BigInt(`0x${statusField(status, 'CapPrm')}`) & FILE_CAPABILITIES;
  return statuses.every((status) => (fileCapabilities(agentStatus) & ~fileCapabilities(status)) === 0n)
    ? undefined
    : 'the process runs as root but has dropped some file capabilities';
}

// Undefined: of several users or groups.
function credentialsOf(status: string): UserCredentials__Output | undefined {
  const [uids, gids] = [new Set(statusNumbers(status, 'Uid')), new Set(statusNumbers(status, 'Gid'))];
  const [[uid = 0], [gid = 0]] = [[...uids], [...gids]];
  const bounding = Number(BigInt(`0x${statusField(status, 'CapBnd')}`));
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
