// Whose rights processes have: users, groups and capabilities as the kernel tells them. Pure.
import type { UserRights__Output } from '../../../proto';
import { refusal, type Refusal } from '../../../proto/errors';

/** CAP_WAKE_ALARM, which systemd gives to everybody who sits at a machine: it opens nothing. */
export const HARMLESS = 1n << 35n;

/** Who that is to a file system. */
export type FileUser = Omit<UserRights__Output, 'bounding'>;

export interface UnitUser {
  /** The rights that all its processes have; null: they are root's. */
  readonly user: UserRights__Output | null;
  /** Why it is nobody's alone, as a shell is that has started a setuid program. */
  readonly reason?: Refusal;
}

/** Whose a unit is, by /proc/PID/status of its processes. */
export function unitUser(statuses: readonly string[]): UnitUser {
  if (statuses.every((status) => numbers(status, 'Uid')[0] === 0)) return { user: null };
  const [user, ...others] = statuses.map(rightsOf);
  if (user === undefined || others.some((other) => JSON.stringify(other) !== JSON.stringify(user)))
    return { user: null, reason: refusal('mixed-credentials') };
  return statuses.some(hasCapabilities) ? { user, reason: refusal('extra-linux-capabilities') } : { user };
}

// CHOWN, DAC_OVERRIDE, DAC_READ_SEARCH, FOWNER, FSETID, LINUX_IMMUTABLE, MKNOD, SETFCAP: native/room/home/home.c
const OVER_FILES = 0x1fn | (1n << 9n) | (1n << 27n) | (1n << 31n);

/**
 * Why processes of root's cannot be served root's files: to these not all of them are root, or not with all the
 * rights that this one has; undefined: they can.
 */
export function unservedReason(statuses: readonly string[], own: string): string | undefined {
  const isRoot = (status: string): boolean =>
    [...numbers(status, 'Uid'), ...numbers(status, 'Gid')].every((id) => id === 0);
  if (!statuses.every(isRoot)) return 'it has the rights of root and of others';
  const rights = (status: string): bigint => BigInt(`0x${line(status, 'CapPrm')}`) & OVER_FILES;
  return statuses.every((status) => (rights(own) & ~rights(status)) === 0n)
    ? undefined
    : 'it is root and has not all rights of root';
}

// Undefined: of several users or groups.
function rightsOf(status: string): UserRights__Output | undefined {
  const [uids, gids] = [new Set(numbers(status, 'Uid')), new Set(numbers(status, 'Gid'))];
  const [[uid = 0], [gid = 0]] = [[...uids], [...gids]];
  const bounding = Number(BigInt(`0x${line(status, 'CapBnd')}`));
  return uids.size === 1 && gids.size === 1
    ? { uid, gid, groups: numbers(status, 'Groups'), bounding }
    : undefined;
}

function hasCapabilities(status: string): boolean {
  return ['CapInh', 'CapPrm', 'CapEff', 'CapAmb'].some(
    (set) => (BigInt(`0x${line(status, set)}`) & ~HARMLESS) !== 0n,
  );
}

function numbers(status: string, name: string): number[] {
  return line(status, name).split(/\s+/).filter(Boolean).map(Number);
}

function line(status: string, name: string): string {
  return new RegExp(`^${name}:[ \\t]*(.*)$`, 'm').exec(status)?.[1]?.trim() ?? '0';
}
