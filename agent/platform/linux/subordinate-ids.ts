// Recognizes subordinate UIDs: the ranges in /etc/subuid that a user may assume with newuidmap(1). One user
// has tens of thousands of these UIDs, so the agent counts them as that user, and runs nothing under them.
// Subordinate GIDs (/etc/subgid) do not leave their node either.
import { refusal, type Refusal } from '../../../proto/errors';
import type { FileUser } from './proc/credentials';
import { rangeOf, rangesIn, SUBGID, SUBUID, type SubordinateRange } from './subordinate-ranges';
import { groupNames, userNames } from './user-names';

/**
 * Returns the UID whose limits a subordinate UID shares, or undefined if `uid` is not subordinate. Pure.
 *
 * The result is the owner's UID, with two exceptions: root, who has no limits, and an owner without a local
 * account. All subordinate UIDs of such an owner share the limits of the first one.
 */
export function findSubordinateOwner(
  uid: number,
  ranges: readonly SubordinateRange[],
  names: ReadonlyMap<number, string>,
): number | undefined {
  const range = rangeOf(uid, ranges);
  if (range === undefined || uid === 0 || names.has(uid)) return undefined;
  const { owner } = range;
  const ownerUid = /^\d+$/.test(owner) ? Number(owner) : [...names].find(([, name]) => name === owner)?.[0];
  if (ownerUid === uid) return undefined;
  return ownerUid === undefined || ownerUid === 0
    ? (ranges.find((other) => other.owner === owner && other.first > 0)?.first ?? uid)
    : ownerUid;
}

/** Applies `findSubordinateOwner` to this node's files, which are cached until they change. */
export function subordinateOwnerOf(uid: number): number | undefined {
  // Scans call this function for every process, and each cached file costs a stat(2).
  const ranges = uid === 0 ? [] : rangesIn(SUBUID);
  return rangeOf(uid, ranges) && findSubordinateOwner(uid, ranges, userNames());
}

/** Returns the UID against whose budgets and limits the work for `uid` counts. */
export function chargedUidOf(uid: number): number {
  return subordinateOwnerOf(uid) ?? uid;
}

/** A set of users, in which a subordinate UID stands for its owner. */
export class UserSet {
  private readonly chargedUids = new Set<number>();

  get isEmpty(): boolean {
    return this.chargedUids.size === 0;
  }

  add(uid: number): void {
    this.chargedUids.add(chargedUidOf(uid));
  }

  has(uid: number): boolean {
    return !this.isEmpty && this.chargedUids.has(chargedUidOf(uid));
  }
}

/**
 * Returns a refusal if one of the groups is a subordinate GID without a name. Such a GID belongs to another
 * user on other nodes, and no name reveals the difference.
 */
export function subordinateGroupReason(
  { gid, groups }: FileUser,
  ranges = rangesIn(SUBGID),
): Refusal | undefined {
  const found = findSubordinateGroup([gid, ...groups], ranges);
  return found === undefined ? undefined : refusal('subordinate-gid', { gid: found });
}

/**
 * Returns a refusal if a process that is to start on this node, `node`, has one of the node's subordinate IDs. The
 * owner of that ID could signal or trace the process, and the two users would reach each other's files.
 */
export function subordinateArrivalReason(
  node: string,
  uid: number,
  gids: readonly number[],
): Refusal | undefined {
  if (subordinateOwnerOf(uid) !== undefined)
    return refusal('subordinate-id-on-target', { type: 'UID', id: uid, node });
  const id = findSubordinateGroup(gids, rangesIn(SUBGID));
  return id === undefined ? undefined : refusal('subordinate-id-on-target', { type: 'GID', id, node });
}

function findSubordinateGroup(
  gids: readonly number[],
  ranges: readonly SubordinateRange[],
): number | undefined {
  return gids.find((id) => rangeOf(id, ranges) !== undefined && !groupNames().has(id));
}
