// Recognizes subordinate UIDs: the ranges in /etc/subuid that a user may assume with newuidmap(1). One user
// has tens of thousands of these UIDs, so the agent counts them as that user, and runs nothing under them.
import { readFileSync, statSync } from 'node:fs';
import { userNames } from './user-names';

const SUBUID = '/etc/subuid';

/** A line of subuid(5). `owner` is a user name or a UID. */
export interface SubordinateRange {
  readonly owner: string;
  readonly first: number;
  readonly count: number;
}

let cache: { readonly changedMs: number; readonly ranges: readonly SubordinateRange[] } | undefined;

/** Parses the text of subuid(5), and skips malformed lines. Pure. */
export function parseSubordinateRanges(text: string): SubordinateRange[] {
  return [...text.matchAll(/^([^:\n#]+):(\d+):(\d+)[ \t]*$/gm)].map(([, owner = '', first, count]) => ({
    owner,
    first: Number(first),
    count: Number(count),
  }));
}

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
  const range = ranges.find(({ first, count }) => uid >= first && uid - first < count);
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
  const changedMs = statSync(SUBUID, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  if (cache?.changedMs !== changedMs)
    cache = {
      changedMs,
      ranges: changedMs === 0 ? [] : parseSubordinateRanges(readFileSync(SUBUID, 'utf8')),
    };
  return findSubordinateOwner(uid, cache.ranges, userNames());
}
