// News that is still to be passed on: the least told first, each a bounded number of times.
import type { MembershipConfig } from './config';
import type { MemberUpdate } from './messages';

export interface Rumor {
  readonly update: MemberUpdate;
  /** In how many messages it was. */
  readonly transmits: number;
}

const NO_UPDATES: readonly MemberUpdate[] = Object.freeze([]);

export function newRumor(update: MemberUpdate): Rumor {
  return { update, transmits: 0 };
}

/**
 * The queue with one more rumour, in front, for who is suspected has little time. It replaces all others
 * about the node, but for suspicions by other nodes, which confirm each other.
 */
export function enqueueRumor(
  rumors: readonly Rumor[],
  update: MemberUpdate,
  config: MembershipConfig,
): readonly Rumor[] {
  const others = rumors.filter(({ update: other }) => !supersedes(update, other));
  return [newRumor(update), ...others].slice(0, config.maxRumors);
}

/**
 * How often each rumour is passed on in a cluster of `size` nodes: 4 times ceil(log10(N + 1)), as memberlist
 * does.
 */
export function retransmitLimit(size: number, config: MembershipConfig): number {
  return config.retransmitMult * Math.ceil(Math.log10(size + 1));
}

/**
 * The next rumours for a message, `urgent` (about its receiver) first and whether or not they are in the
 * queue, and the queue after it. Rumours about the node `spared` do not count as told.
 */
export function takeRumors(
  rumors: readonly Rumor[],
  urgent: MemberUpdate | undefined,
  limits: { readonly count: number; readonly retransmits: number; readonly uncountedNode?: number },
): { readonly updates: readonly MemberUpdate[]; readonly rumors: readonly Rumor[] } {
  if (rumors.length === 0) return { updates: urgent === undefined ? NO_UPDATES : [urgent], rumors };
  const isFirst = rumors.slice(0, limits.count).some(({ update }) => update === urgent);
  const count = limits.count - (urgent === undefined || isFirst ? 0 : 1);
  const taken = rumors.slice(0, count);
  const updates = taken.map(({ update }) => update).filter((update) => update !== urgent);
  const requeued = taken
    .map(({ update, transmits }) => ({
      update,
      transmits: update.nodeId === limits.uncountedNode ? transmits : transmits + 1,
    }))
    .filter(({ transmits }) => transmits < limits.retransmits);
  return {
    updates: urgent === undefined ? updates : [urgent, ...updates],
    rumors: sortByTransmits(rumors.slice(count), requeued),
  };
}

// Both are ordered by how often they were told; of equals those that waited longer come first.
function sortByTransmits(waiting: readonly Rumor[], sent: readonly Rumor[]): readonly Rumor[] {
  return [...waiting, ...sent].sort((left, right) => left.transmits - right.transmits);
}

function supersedes(update: MemberUpdate, other: MemberUpdate): boolean {
  if (other.nodeId !== update.nodeId) return false;
  return update.status !== 'suspect' || other.status !== 'suspect' || other.by === update.by;
}
