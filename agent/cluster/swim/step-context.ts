// The working context of one step of the SWIM failure detector, and helpers that all parts of the detector
// share. The draft is a private shallow copy of the state. A step may assign the draft's fields, but must
// never modify the objects that the fields refer to.
import type { MembershipEffect, MembershipMessage, MemberUpdate } from './messages';
import { idAt, memberAt, sizeOf } from './member-table';
import { retransmitLimit, takeRumors } from './rumors';
import type { MembershipState } from './state';

export type Draft = { -readonly [Field in keyof MembershipState]: MembershipState[Field] };

export interface StepContext {
  readonly draft: Draft;
  readonly effects: MembershipEffect[];
  readonly now: number;
  readonly rng: () => number;
}

/**
 * Returns a mutable shallow copy of the state. Copying field by field takes a tenth of the time of an object
 * spread.
 */
export function createDraft(state: MembershipState): Draft {
  return {
    config: state.config,
    selfId: state.selfId,
    leaving: state.leaving,
    table: state.table,
    configured: state.configured,
    peers: state.peers,
    suspicions: state.suspicions,
    rumors: state.rumors,
    probes: state.probes,
    relays: state.relays,
    probeSchedules: state.probeSchedules,
    seq: state.seq,
    healthScore: state.healthScore,
    round: state.round,
    ringSuccessor: state.ringSuccessor,
    probedSuccessorLast: state.probedSuccessorLast,
    probeAtMs: state.probeAtMs,
    deadProbeAtMs: state.deadProbeAtMs,
    gossipAtMs: state.gossipAtMs,
    syncAtMs: state.syncAtMs,
    joined: state.joined,
    dueMs: state.dueMs,
  };
}

/**
 * Maximum number of positions tried when picking nodes. This bounds the work when almost all nodes are dead.
 */
const MAX_DRAWS = 64;

/** Appends a `send` effect to the step's result. */
export function sendMessage({ effects }: StepContext, to: number, message: MembershipMessage): void {
  effects.push({ kind: 'send', to, message });
}

/**
 * Returns the number of alive or suspect members, including this node. Suspicion timeouts and retransmit
 * limits scale with this number.
 */
export function liveCount({ draft }: StepContext): number {
  return draft.table.counts.alive + draft.table.counts.suspect;
}

/**
 * Takes up to `count` rumors (membership updates that are still being spread) for a message to the node `to`.
 * If the recipient is suspect or dead, the update with that status goes first, so that the recipient can
 * refute (the buddy system of Lifeguard, an extension of SWIM).
 */
export function rumorsFor(context: StepContext, to: number, count: number): readonly MemberUpdate[] {
  const { draft } = context;
  const recipientState = memberAt(draft.table, to);
  const urgent =
    recipientState?.status === 'suspect' || recipientState?.status === 'dead' ? recipientState : undefined;
  const retransmits = retransmitLimit(liveCount(context), draft.config);
  // Sending a rumor to its own subject does not spread the rumor, and the subject may be unreachable. If such
  // messages counted as transmissions, the rumor could expire before any third node received it.
  const uncountedNode = liveCount(context) > 2 ? to : 0;
  const taken = takeRumors(draft.rumors, urgent, { count, retransmits, uncountedNode });
  draft.rumors = taken.rumors;
  return taken.updates;
}

/** Takes the updates to piggyback on a probe message to the node `to`. */
export function piggyback(context: StepContext, to: number): readonly MemberUpdate[] {
  return rumorsFor(context, to, context.draft.config.maxPiggybackUpdates);
}

/** Allocates the sequence number for a new ping. */
export function nextSeq({ draft }: StepContext): number {
  draft.seq += 1;
  return draft.seq;
}

/**
 * Adds `points` to Lifeguard's local health score, clamped to the range from 0 (healthy) to `maxHealthScore`.
 */
export function adjustHealthScore({ draft }: StepContext, points: number): void {
  draft.healthScore = Math.min(draft.config.maxHealthScore, Math.max(0, draft.healthScore + points));
}

export function isAliveOrSuspect({ draft }: StepContext, nodeId: number): boolean {
  const status = memberAt(draft.table, nodeId)?.status;
  return status === 'alive' || status === 'suspect';
}

/**
 * Picks up to `count` distinct random nodes that are alive or suspect. The nodes come from the peers with an
 * open stream, or from the whole table if no such peer qualifies.
 */
export function pickPeers(context: StepContext, count: number, except = 0): readonly number[] {
  const { peers, table } = context.draft;
  const picked = pickNodes(context, peers.length, (position) => peers[position] ?? 0, count, except);
  return picked.length > 0
    ? picked
    : pickNodes(context, sizeOf(table), (position) => idAt(table, position), count, except);
}

function pickNodes(
  context: StepContext,
  size: number,
  idAtPosition: (position: number) => number,
  count: number,
  except: number,
): number[] {
  const { draft, rng } = context;
  const picked: number[] = [];
  const start = Math.floor(rng() * size);
  // Scan a short list completely from a random starting point. Sample a long list at random.
  for (let tried = 0; tried < Math.min(size, MAX_DRAWS) && picked.length < count; tried += 1) {
    const position = size <= MAX_DRAWS ? (start + tried) % size : Math.floor(rng() * size);
    const nodeId = idAtPosition(position);
    if (
      nodeId === draft.selfId ||
      nodeId === except ||
      picked.includes(nodeId) ||
      !isAliveOrSuspect(context, nodeId)
    )
      continue;
    picked.push(nodeId);
  }
  return picked;
}
