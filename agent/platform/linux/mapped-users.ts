// Allocates local IDs for *mapped users*: users of other nodes whose UID belongs to somebody else on this node.
// The kernel checks the local IDs, which no account has. A user namespace shows the guests their home IDs. The
// allocations are a file in the state directory, and so outlive the agent but not a reboot, like the guests.
// See docs/design/mapped-users.md.
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { ok, refuse, type Result } from '../../../proto/errors';
import type { Config } from '../config/config';
import { replaceFile, tryReadFile } from '../daemon/replace-file';
import { lookUpAccountNames } from './account-names';
import type { FileUser } from './proc/credentials';
import { subordinateOwnerOf } from './subordinate-ids';

/** Above the ranges of SSSD and FreeIPA, and below those of systemd (https://systemd.io/UIDS-GIDS/). */
export const FIRST_MAPPED_ID = 0x7800_0000;
/** The size of a block of IDs. A gid_map with this many groups fits the kernel's limit of one page. */
const BLOCK_SIZE = 64;
const MAX_BLOCKS = 1024;
export const MAPPED_ID_COUNT = BLOCK_SIZE * MAX_BLOCKS;
const ID_LIMIT = 2 ** 32 - 1;

type Paths = Pick<Config, 'paths'>;

/**
 * A user's identity at home, with one set of groups. The entry at index N has the Nth block of local IDs. The
 * first ID of a user's first block is the local UID.
 */
interface MappedUser {
  readonly uid: number;
  readonly name: string;
  /**
   * The home group IDs, in ascending order, like the block's local IDs. The kernel sorts a process's groups by
   * their local IDs, and an unprivileged CRIU cannot restore groups that were dumped in another order.
   */
  readonly gids: readonly number[];
}

const usersByFile = new Map<string, readonly MappedUser[]>();

function fileOf({ paths }: Paths): string {
  return join(paths.state, 'mapped-users.json');
}

function readUsers(config: Paths): readonly MappedUser[] {
  const file = fileOf(config);
  const users = usersByFile.get(file) ?? (JSON.parse(tryReadFile(file) ?? '[]') as MappedUser[]);
  usersByFile.set(file, users);
  return users;
}

function userAt(config: Paths, localId: number): MappedUser | undefined {
  return isMappedId(localId)
    ? readUsers(config)[Math.floor((localId - FIRST_MAPPED_ID) / BLOCK_SIZE)]
    : undefined;
}

/** Whether a user or group ID is reserved for mapping. Such an ID denotes a different user on each node. */
export function isMappedId(id: number): boolean {
  return id >= FIRST_MAPPED_ID && id < FIRST_MAPPED_ID + MAPPED_ID_COUNT;
}

/** Returns the home UID and name behind a local UID, or undefined if the UID is not a mapped user's. */
export function homeIdentityOf(config: Paths, uid: number): { uid: number; userName: string } | undefined {
  const user = userAt(config, uid);
  return user && { uid: user.uid, userName: user.name };
}

/** Translates a local UID into the home UID. Returns any UID that is not a mapped user's unchanged. */
export function homeUidOf(config: Paths, uid: number): number {
  return userAt(config, uid)?.uid ?? uid;
}

/** Like `homeUidOf`, for a group ID. */
export function homeGidOf(config: Paths, gid: number): number {
  return userAt(config, gid)?.gids[gid % BLOCK_SIZE] ?? gid;
}

/** Like `homeUidOf`, for all IDs of a process. */
export function withHomeIds<User extends FileUser>(config: Paths, user: User | 'root'): User | 'root' {
  if (user === 'root' || !isMappedId(user.uid)) return user;
  const groups = user.groups.map((gid) => homeGidOf(config, gid));
  return { ...user, uid: homeUidOf(config, user.uid), gid: homeGidOf(config, user.gid), groups };
}

/** Returns the local UID of a user of another node, or undefined if the user has never been mapped here. */
export function findMappedUid(config: Paths, uid: number, name: string): number | undefined {
  const index = readUsers(config).findIndex((user) => user.uid === uid && user.name === name);
  return index < 0 ? undefined : FIRST_MAPPED_ID + index * BLOCK_SIZE;
}

/**
 * Returns the local IDs for a user of another node, and allocates any that the user does not have yet.
 *
 * @param name the user's name at home
 * @throws if the state directory is full, or if the name service fails
 */
export async function allocateIds(config: Paths, home: FileUser, name: string): Promise<Result<FileUser>> {
  const gids = [...new Set([home.gid, ...home.groups])].sort((left, right) => left - right);
  const refuseBecause = (cause: string): Result<FileUser> => refuse('cannot-map-user', { name, cause });
  if (gids.length > BLOCK_SIZE) return refuseBecause(`the user has more than ${BLOCK_SIZE} groups`);
  const firstGid = allocateBlock(config, { uid: home.uid, name, gids });
  if (firstGid === undefined) return refuseBecause(`all ${MAX_BLOCKS} blocks of IDs are in use`);
  const uid = findMappedUid(config, home.uid, name) ?? firstGid;
  if (subordinateOwnerOf(uid) !== undefined || (await lookUpAccountNames(uid)).name !== undefined)
    return refuseBecause(`the reserved UID ${uid} belongs to an account`);
  const localGid = (gid: number): number => firstGid + gids.indexOf(gid);
  return ok({ uid, gid: localGid(home.gid), groups: home.groups.map(localGid) });
}

// Returns the first ID of the entry's block, or undefined if the entry is new and no block is left.
function allocateBlock(config: Paths, entry: MappedUser): number | undefined {
  const users = readUsers(config);
  const index = users.findIndex((user) => isDeepStrictEqual(user, entry));
  if (index >= 0) return FIRST_MAPPED_ID + index * BLOCK_SIZE;
  if (users.length === MAX_BLOCKS) return undefined;
  replaceFile(fileOf(config), JSON.stringify([...users, entry]));
  usersByFile.set(fileOf(config), [...users, entry]);
  return FIRST_MAPPED_ID + users.length * BLOCK_SIZE;
}

/**
 * Returns the contents of uid_map or gid_map (see user_namespaces(7)). Every ID that is not replaced maps to
 * itself, so that the files of other users keep their owners. Pure.
 *
 * @param localIds the local ID for each of the user's home IDs
 */
export function formatIdMap(localIds: ReadonlyMap<number, number>): string {
  const gaps = [...localIds.keys()].map((id) => ({ start: id, end: id + 1 }));
  gaps.push({ start: FIRST_MAPPED_ID, end: FIRST_MAPPED_ID + MAPPED_ID_COUNT });
  gaps.push({ start: ID_LIMIT, end: ID_LIMIT });
  const lines = [...localIds].map(([homeId, localId]) => `${homeId} ${localId} 1\n`);
  let next = 0;
  for (const { start, end } of gaps.sort((left, right) => left.start - right.start)) {
    if (start > next) lines.push(`${next} ${next} ${start - next}\n`);
    next = end;
  }
  return lines.join('');
}

/** Returns the user namespace for a sandbox of a user with these local IDs, or undefined if none is needed. */
export function userNamespaceFor(
  config: Paths,
  { uid, gid, groups }: FileUser,
): { homeUser: { uid: number; gid: number }; uidMap: string; gidMap: string } | undefined {
  if (!isMappedId(uid)) return undefined;
  const homeUser = { uid: homeUidOf(config, uid), gid: homeGidOf(config, gid) };
  return {
    homeUser,
    uidMap: formatIdMap(new Map([[homeUser.uid, uid]])),
    gidMap: formatIdMap(new Map([gid, ...groups].map((id) => [homeGidOf(config, id), id]))),
  };
}
