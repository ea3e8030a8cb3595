// One step of the failure detector while it is being made. Its draft is a copy nobody else holds, so its
// fields may be set; what they hold is never changed, only replaced.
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
 * A copy to be changed. Field by field, which takes a tenth of the time of a spread
 * (scheduler/state/state.ts says why).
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

/** Random positions tried for one node to be found: a bound on work where almost everybody is dead. */
const MAX_DRAWS = 64;

export function sendMessage({ effects }: StepContext, to: number, message: MembershipMessage): void {
  effects.push({ kind: 'send', to, message });
}

/**
 * Members that count for the length of a suspicion and of a rumour: those who may be alive, ourselves
 * included.
 */
export function liveCount({ draft }: StepContext): number {
  return draft.table.counts.alive + draft.table.counts.suspect;
}

/**
 * The rumours to put on a message to a node. Who is suspected or thought dead is told so first (Lifeguard's
 * buddy).
 */
export function rumorsFor(context: StepContext, to: number, count: number): readonly MemberUpdate[] {
  const { draft } = context;
  const recipientState = memberAt(draft.table, to);
  const urgent =
    recipientState?.status === 'suspect' || recipientState?.status === 'dead' ? recipientState : undefined;
  const retransmits = retransmitLimit(liveCount(context), draft.config);
  // To tell a node of itself passes nothing on, and it may not hear: the others would never learn what it can object to.
  const uncountedNode = liveCount(context) > 2 ? to : 0;
  const taken = takeRumors(draft.rumors, urgent, { count, retransmits, uncountedNode });
  draft.rumors = taken.rumors;
  return taken.updates;
}

/** What a ping or an ack to a node carries. */
export function piggyback(context: StepContext, to: number): readonly MemberUpdate[] {
  return rumorsFor(context, to, context.draft.config.maxPiggybackUpdates);
}

/** A number for a ping of ours. */
export function nextSeq({ draft }: StepContext): number {
  draft.seq += 1;
  return draft.seq;
}

/** Adds to Lifeguard's score of our own health, within its bounds. */
export function adjustHealthScore({ draft }: StepContext, points: number): void {
  draft.healthScore = Math.min(draft.config.maxHealthScore, Math.max(0, draft.healthScore + points));
}

/** Whether a node may be alive. */
export function isAliveOrSuspect({ draft }: StepContext, nodeId: number): boolean {
  const status = memberAt(draft.table, nodeId)?.status;
  return status === 'alive' || status === 'suspect';
}

/**
 * Up to `count` different random nodes to talk to: living ones with an open stream, or where there is none
 * any.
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
  // All of a few, in a random order of rotation; of many by chance.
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
