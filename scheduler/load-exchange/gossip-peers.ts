// Whom to gossip with: random peers, now and then a silent one.
import type { MemberStatus } from '../../proto/member-status';

/** A random number in [0, 1). The caller owns the seed, so that a run can be replayed. */
export type Rng = () => number;

export type Members = ReadonlyMap<number, MemberStatus>;

/** All that decisions ask of members. */
export interface MemberLookup {
  readonly get: (nodeId: number) => MemberStatus | undefined;
}

/** With fewer live peers than this, a silent one is still tried only every fifth time (MOSIX infod). */
const ANY_MEMBER_PERIOD = 5;

/**
 * Up to `count` different peers to gossip with. Usually living ones; now and then (one time in max(5,
 * living)) any member, so that a node taken for dead by mistake, or by everyone at once, is found again.
 */
export function choosePeers(members: Members, count: number, rng: Rng): readonly number[] {
  const all = [...members.keys()];
  const alive = all.filter((nodeId) => members.get(nodeId) === 'alive');
  const includeUnreachable = rng() < 1 / Math.max(ANY_MEMBER_PERIOD, alive.length);
  return pickDistinct(includeUnreachable || alive.length === 0 ? all : alive, count, rng);
}

/** Up to `count` different items, every choice equally likely: the first steps of a Fisher-Yates shuffle. */
export function pickDistinct<T>(items: readonly T[], count: number, rng: Rng): readonly T[] {
  if (count === 1 && items.length > 0) return [items[Math.floor(rng() * items.length)] as T];
  const rest = [...items];
  const picked: T[] = [];
  while (picked.length < count && rest.length > 0) {
    picked.push(...rest.splice(Math.floor(rng() * rest.length), 1));
  }
  return picked;
}
