// How news gets round: rumours while there are any, everything now and then, and goodbye.
import { applyUpdate } from './member-updates';
import { MAX_NODE_ID, type MembershipConfig } from './config';
import type { MemberUpdate, SyncMessage } from './messages';
import { allMembers, idAt, memberAt, sizeOf, withMember } from './member-table';
import { comparePrecedence } from './precedence';
import { newRumor } from './rumors';
import { selfUpdate } from './state';
import { liveCount, pickPeers, rumorsFor, sendMessage, type StepContext } from './step-context';

/** Who goes tells so many nodes itself; they tell the rest. */
const LEAVE_FANOUT = 32;

/**
 * How often everything is exchanged, in ms, in a cluster of `size`: memberlist's pushPullScale, rarer above
 * 32 nodes.
 */
export function syncIntervalMs(size: number, config: MembershipConfig): number {
  return config.syncIntervalMs * (size <= 32 ? 1 : Math.ceil(Math.log2(size) - 5) + 1);
}

/** Passes rumours on, at once when they are the first for a while. */
export function broadcastRumors(context: StepContext): void {
  const { draft, now } = context;
  if (draft.rumors.length === 0 || draft.gossipAtMs > now) return;
  draft.gossipAtMs = now + draft.config.gossipIntervalMs;
  for (const peer of pickPeers(context, draft.config.gossipFanout)) {
    const updates = rumorsFor(context, peer, draft.config.maxStandaloneUpdates);
    if (updates.length > 0) sendMessage(context, peer, { kind: 'rumors', updates });
  }
}

/**
 * Exchanges everything with one peer when it is time. The first exchange is at once, and tried until it is
 * answered.
 */
export function syncWhenDue(context: StepContext): void {
  const { draft, now } = context;
  if (draft.syncAtMs > now) return;
  const intervalMs = draft.joined
    ? syncIntervalMs(liveCount(context), draft.config)
    : draft.config.joinRetryMs;
  draft.syncAtMs = now + intervalMs;
  const peer = pickPeers(context, 1)[0] ?? pickAnyMember(context);
  if (peer !== undefined) sendSync(context, peer, true);
}

/** Sends everything to a node. */
export function sendSync(context: StepContext, to: number, wantsReply: boolean): void {
  sendMessage(context, to, { kind: 'sync', wantsReply, members: allMembers(context.draft.table) });
}

/**
 * Takes in everything a peer knows. Whom it believes dead and we do not is only suspected, and can object:
 * after a partition each half would otherwise bury the other.
 */
export function receiveSync(context: StepContext, from: number, { members, wantsReply }: SyncMessage): void {
  const { draft } = context;
  if (!draft.joined) markJoined(context);
  const before = draft.table;
  for (const member of members.slice(0, MAX_NODE_ID)) {
    const current = memberAt(before, member.nodeId);
    if (current === member || (current !== undefined && comparePrecedence(member, current) < 0)) continue;
    applyUpdate(context, downgradeDeadToSuspect(member, current), syncOrigin(member, current, from));
  }
  if (wantsReply) sendSync(context, from, false);
}

/** Says goodbye: to all peers at once, for there may be no time to pass it on. */
export function announceLeave(context: StepContext): void {
  const { draft } = context;
  const leaveUpdate: MemberUpdate = { ...selfUpdate(draft), status: 'left' };
  draft.leaving = true;
  draft.table = withMember(draft.table, leaveUpdate);
  draft.rumors = [newRumor(leaveUpdate)];
  draft.probes = [];
  draft.relays = [];
  draft.suspicions = [];
  for (const peer of pickPeers(context, LEAVE_FANOUT))
    sendMessage(context, peer, { kind: 'rumors', updates: [leaveUpdate] });
}

// Who started together would otherwise all exchange everything at the same time, for ever.
function markJoined({ draft, now, rng }: StepContext): void {
  draft.joined = true;
  draft.syncAtMs = now + rng() * draft.config.syncIntervalMs;
}

function downgradeDeadToSuspect(member: MemberUpdate, current: MemberUpdate | undefined): MemberUpdate {
  const isDisputed =
    current !== undefined &&
    current.bootEpoch > 0 &&
    (current.status === 'alive' || current.status === 'suspect');
  return member.status === 'dead' && isDisputed ? { ...member, status: 'suspect' } : member;
}

// A newcomer that learns of everybody has nothing to tell anybody; of a difference others should hear.
function syncOrigin(
  { nodeId, status, by }: MemberUpdate,
  current: MemberUpdate | undefined,
  from: number,
): { reason: string; shouldBroadcast: boolean } {
  const shouldBroadcast = nodeId === from || (current !== undefined && current.status !== status);
  return {
    reason: `node ${from} reports node ${nodeId} as ${status}, according to node ${by}`,
    shouldBroadcast,
  };
}

// Everybody seems dead: it may be us who were cut off, and one of them may be back.
function pickAnyMember({ draft, rng }: StepContext): number | undefined {
  const nodeId = idAt(draft.table, Math.floor(rng() * sizeOf(draft.table)));
  return nodeId === draft.selfId || nodeId === 0 ? undefined : nodeId;
}
