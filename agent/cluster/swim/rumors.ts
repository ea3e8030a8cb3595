// The SWIM failure detector's queue of rumors, which are membership updates that this node still has to
// gossip. The rumors that were sent least often go first, and each rumor is sent a bounded number of times.
import type { MembershipConfig } from './config';
import type { MemberUpdate } from './messages';

export interface Rumor {
  readonly update: MemberUpdate;
  /** Number of messages that have carried this rumor. */
  readonly transmits: number;
}

const NO_UPDATES: readonly MemberUpdate[] = Object.freeze([]);

export function newRumor(update: MemberUpdate): Rumor {
  return { update, transmits: 0 };
}

/**
 * Adds a rumor at the front of the queue, because a suspect has little time to refute. The rumor replaces all
 * queued rumors about the same node, except that suspicions from different nodes are kept because they
 * confirm each other.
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
 * Returns how many times each rumor is sent in a cluster of `size` nodes: `retransmitMult * ceil(log10(size +
 * 1))`, as in hashicorp/memberlist.
 */
export function retransmitLimit(size: number, config: MembershipConfig): number {
  return config.retransmitMult * Math.ceil(Math.log10(size + 1));
}

/**
 * Takes up to `limits.count` updates for one message, and returns them together with the updated queue. A
 * rumor leaves the queue after `limits.retransmits` transmissions. Rumors about `limits.uncountedNode` are
 * sent without counting the transmission.
 *
 * @param urgent an update about the message's recipient, which goes first whether or not it is queued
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

// Merges both lists by ascending transmit count. On a tie, rumors that have waited longer come first.
function sortByTransmits(waiting: readonly Rumor[], sent: readonly Rumor[]): readonly Rumor[] {
  return [...waiting, ...sent].sort((left, right) => left.transmits - right.transmits);
}

function supersedes(update: MemberUpdate, other: MemberUpdate): boolean {
  if (other.nodeId !== update.nodeId) return false;
  return update.status !== 'suspect' || other.status !== 'suspect' || other.by === update.by;
}
