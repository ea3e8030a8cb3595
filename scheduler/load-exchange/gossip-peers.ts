// Chooses random peers for the scheduler's exchange of load reports. An unreachable member is occasionally
// included.
import type { MemberStatus } from '../../proto/member-status';

/** Returns a random number in [0, 1). The caller owns the seed, so that a run can be replayed. */
export type Rng = () => number;

export type Members = ReadonlyMap<number, MemberStatus>;

/** The read-only access to member statuses that scheduling decisions need. */
export interface MemberLookup {
  readonly get: (nodeId: number) => MemberStatus | undefined;
}

/**
 * While any peer is alive, unreachable members are eligible in at most one of this many rounds on average, as
 * in MOSIX's information daemon.
 */
const ANY_MEMBER_PERIOD = 5;

/**
 * Picks up to `count` distinct gossip peers, normally among the live members. In one of `max(5, live
 * members)` calls on average, and whenever no member is alive, all members are eligible. This rediscovers a
 * node that was wrongly declared dead, even if every node declared it dead.
 */
export function choosePeers(members: Members, count: number, rng: Rng): readonly number[] {
  const all = [...members.keys()];
  const alive = all.filter((nodeId) => members.get(nodeId) === 'alive');
  const includeUnreachable = rng() < 1 / Math.max(ANY_MEMBER_PERIOD, alive.length);
  return pickDistinct(includeUnreachable || alive.length === 0 ? all : alive, count, rng);
}

/** Picks up to `count` distinct items uniformly at random, like the first steps of a Fisher-Yates shuffle. */
export function pickDistinct<T>(items: readonly T[], count: number, rng: Rng): readonly T[] {
  if (count === 1 && items.length > 0) return [items[Math.floor(rng() * items.length)] as T];
  const rest = [...items];
  const picked: T[] = [];
  while (picked.length < count && rest.length > 0) {
    picked.push(...rest.splice(Math.floor(rng() * rest.length), 1));
  }
  return picked;
}
