// Entry point of the failure detector: SWIM with the Lifeguard extensions, as a pure state machine. A step
// takes an event and returns the next state and a list of effects. Every agent runs one detector through
// agent/cluster/gossip/failure-detector.ts. The time and the random source are arguments, so that the
// simulator can run the same code. See docs/design/membership.md.
import { handlePing, handlePingRequest, forwardAck, expireRelays } from './probe-replies';
import { declareOverdueDead, applyUpdate, suspectNode } from './member-updates';
import { recordMutualContact } from './small-cluster';
import type { MembershipEffect, MembershipEvent, MembershipMessage, MemberUpdate } from './messages';
import { memberAt, withMember } from './member-table';
import {
  receiveAck,
  pingSuspectsBeforeDeadline,
  pingDead,
  probeNode,
  probeNext,
  receiveNack,
  advanceProbes,
} from './probing';
import {
  sendSync,
  broadcastRumors,
  announceLeave,
  receiveSync,
  syncIntervalMs,
  syncWhenDue,
} from './dissemination';
import { compensateForStall } from './stall';
import { selfUpdate, type MembershipState } from './state';
import { finalPingMs } from './suspicion';
import { createDraft, liveCount, isAliveOrSuspect, sendMessage, type StepContext } from './step-context';

export interface MembershipStep {
  readonly state: MembershipState;
  /** The caller must execute the effects in this order. */
  readonly effects: readonly MembershipEffect[];
  /**
   * Deadline for the next `tick` event, in ms on the clock of `now`. A time in the past means immediately,
   * and Infinity means that no tick is needed.
   */
  readonly nextDueMs: number;
}

const NO_EFFECTS: readonly MembershipEffect[] = Object.freeze([]);

/**
 * Applies one event to the failure detector. The given state is not modified.
 *
 * @param now the time in ms on a monotonic clock
 * @param rng returns random numbers in [0, 1)
 */
export function membershipStep(
  state: MembershipState,
  event: MembershipEvent,
  now: number,
  rng: () => number,
): MembershipStep {
  if (event.kind === 'tick' && now < state.dueMs)
    return { state, effects: NO_EFFECTS, nextDueMs: state.dueMs };
  const context: StepContext = { draft: createDraft(state), effects: [], now, rng };
  compensateForStall(context);
  handleEvent(context, event);
  if (!context.draft.leaving) broadcastRumors(context);
  context.draft.dueMs = computeDueMs(context.draft);
  return { state: context.draft, effects: context.effects, nextDueMs: context.draft.dueMs };
}

function handleEvent(context: StepContext, event: MembershipEvent): void {
  const { draft } = context;
  if (draft.leaving && event.kind !== 'message') return;
  switch (event.kind) {
    case 'tick':
      return handleTick(context);
    case 'message':
      return event.from === draft.selfId ? undefined : receiveMessage(context, event.from, event.message);
    case 'reset':
      return handleReset(context, event.nodeId);
    case 'known':
      return handleKnownNodes(context, event.nodeIds);
    case 'peers':
      draft.peers = event.nodeIds;
      return;
    case 'leave':
      return announceLeave(context);
  }
}

function handleTick(context: StepContext): void {
  if (context.draft.probeAtMs === -Infinity) startTimers(context);
  expireRelays(context);
  advanceProbes(context);
  declareOverdueDead(context);
  pingSuspectsBeforeDeadline(context);
  probeNext(context);
  pingDead(context);
  syncWhenDue(context);
}

// The timers start with a random fraction of their intervals, so that nodes that start together do not stay
// synchronized. The exception is the first full state exchange, which starts immediately.
function startTimers(context: StepContext): void {
  const { draft, now, rng } = context;
  draft.probeAtMs = now + rng() * draft.config.probeIntervalMs;
  draft.deadProbeAtMs = now + rng() * draft.config.deadProbeIntervalMs;
  draft.syncAtMs = draft.joined ? now + rng() * syncIntervalMs(liveCount(context), draft.config) : now;
}

function receiveMessage(context: StepContext, from: number, message: MembershipMessage): void {
  if (message.kind === 'sync') return receiveSync(context, from, message);
  const updates = message.updates.slice(0, context.draft.config.maxStandaloneUpdates);
  for (const update of updates) receiveUpdate(context, from, update);
  if (updates.length > 0) resendRefutation(context, from, updates);
  switch (message.kind) {
    case 'ping':
      if (message.answered === true) recordMutualContact(context, from);
      return handlePing(context, from, message.seq);
    case 'ping-req':
      return handlePingRequest(context, from, message);
    case 'ack':
      return receiveAck(context, message) ? undefined : forwardAck(context, message);
    case 'nack':
      return receiveNack(context, from, message);
    case 'rumors':
      return;
  }
}

function receiveUpdate(context: StepContext, from: number, update: MemberUpdate): void {
  const { nodeId, status, by } = update;
  const before = memberAt(context.draft.table, nodeId);
  const source = nodeId === by ? 'according to the node itself' : `according to node ${by}`;
  applyUpdate(context, update, {
    reason: `node ${from} reports node ${nodeId} as ${status}, ${source}`,
    shouldBroadcast: true,
  });
  // A node that returns from `dead` with the same epoch was partitioned, not dead. That node may have
  // declared this node and others dead, so both sides exchange their full state.
  const hasRejoined =
    before?.status === 'dead' && before.bootEpoch === update.bootEpoch && isAliveOrSuspect(context, nodeId);
  if (hasRejoined && nodeId === from) sendSync(context, from, true);
}

// The sender may still spread a suspicion of this node that was refuted long ago. The sender has then missed
// the refutation, which is no longer being gossiped, so send the refutation directly.
function resendRefutation(context: StepContext, from: number, updates: readonly MemberUpdate[]): void {
  const selfState = selfUpdate(context.draft);
  const isStale = ({ nodeId, status, incarnation, bootEpoch }: MemberUpdate): boolean =>
    nodeId === selfState.nodeId &&
    status !== 'alive' &&
    (incarnation < selfState.incarnation || bootEpoch < selfState.bootEpoch);
  if (updates.some(isStale)) sendMessage(context, from, { kind: 'rumors', updates: [selfState] });
}

function handleReset(context: StepContext, nodeId: number): void {
  if (nodeId === context.draft.selfId || !isAliveOrSuspect(context, nodeId)) return;
  suspectNode(context, nodeId, `the connection to node ${nodeId} was reset`);
  if (!context.draft.probes.some(({ target }) => target === nodeId)) probeNode(context, nodeId);
}

function handleKnownNodes(context: StepContext, nodeIds: readonly number[]): void {
  const { draft, effects, now } = context;
  const removed = [...draft.configured].filter(
    (nodeId) => !nodeIds.includes(nodeId) && nodeId !== draft.selfId,
  );
  draft.configured = new Set(nodeIds);
  if (!draft.joined) draft.syncAtMs = Math.min(draft.syncAtMs, now);
  for (const nodeId of nodeIds) {
    if (memberAt(draft.table, nodeId) !== undefined) continue;
    const placeholder = { nodeId, incarnation: 0, bootEpoch: 0, bootId: '', by: draft.selfId };
    draft.table = withMember(draft.table, { ...placeholder, status: 'alive' });
    const reason = `node ${nodeId} is in the configuration`;
    effects.push({ kind: 'changed', nodeId, status: 'alive', previous: undefined, rebooted: false, reason });
  }
  for (const nodeId of removed) {
    const current = memberAt(draft.table, nodeId);
    const reason = `node ${nodeId} is no longer in the configuration`;
    if (current !== undefined)
      applyUpdate(
        context,
        { ...current, status: 'left', by: draft.selfId },
        { reason, shouldBroadcast: false },
      );
  }
}

function computeDueMs({
  config,
  leaving,
  rumors,
  gossipAtMs,
  probeAtMs,
  deadProbeAtMs,
  syncAtMs,
  probes,
  relays,
  suspicions,
}: MembershipState): number {
  if (leaving) return Infinity;
  let due = Math.min(probeAtMs, deadProbeAtMs, syncAtMs);
  if (rumors.length > 0) due = Math.min(due, gossipAtMs);
  for (const { resendAtMs, indirectAtMs, failsAtMs } of probes)
    due = Math.min(due, resendAtMs, indirectAtMs, failsAtMs);
  for (const { nackAtMs, expiresAtMs } of relays) due = Math.min(due, nackAtMs, expiresAtMs);
  for (const suspicion of suspicions) due = Math.min(due, suspicion.deadAtMs, finalPingMs(suspicion, config));
  return due;
}
