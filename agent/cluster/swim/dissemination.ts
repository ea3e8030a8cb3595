// Spreads membership updates for the SWIM failure detector in three ways: gossip while rumors (updates that
// this node still has to pass on) are queued, a periodic full state exchange (anti-entropy), and the
// announcement of a graceful leave.
import { applyUpdate } from './member-updates';
import { MAX_NODE_ID, type MembershipConfig } from './config';
import type { MemberUpdate, SyncMessage } from './messages';
import { allMembers, idAt, memberAt, sizeOf, withMember } from './member-table';
import { comparePrecedence } from './precedence';
import { newRumor } from './rumors';
import { selfUpdate } from './state';
import { liveCount, pickPeers, rumorsFor, sendMessage, type StepContext } from './step-context';

/** Number of peers that a leaving node notifies directly. Those peers notify the rest. */
const LEAVE_FANOUT = 32;

/**
 * Returns the interval between full state exchanges in a cluster of `size` nodes, in ms. The interval grows
 * logarithmically above 32 nodes, like memberlist's `pushPullScale`.
 */
export function syncIntervalMs(size: number, config: MembershipConfig): number {
  return config.syncIntervalMs * (size <= 32 ? 1 : Math.ceil(Math.log2(size) - 5) + 1);
}

/**
 * Sends queued rumors to random peers, at most once per gossip interval. The first rumor after a quiet period
 * is sent immediately.
 */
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
 * Starts a full state exchange with one peer if an exchange is due. The first exchange starts immediately and
 * is retried until a peer replies.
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

/** Sends the whole member table to a node. */
export function sendSync(context: StepContext, to: number, wantsReply: boolean): void {
  sendMessage(context, to, { kind: 'sync', wantsReply, members: allMembers(context.draft.table) });
}

/**
 * Merges a peer's member table into the local table. If the peer reports a node as dead that is alive or
 * suspect here, the node only becomes suspect and can refute. Otherwise, after a partition heals, each side
 * would make the other side declare its own live nodes dead.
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

/**
 * Announces that this node is leaving. The announcement goes directly to up to `LEAVE_FANOUT` peers, because
 * the agent may exit before gossip could spread it.
 */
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

// The next exchange gets a random delay. Otherwise nodes that started together would exchange state at the
// same moments forever.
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

// Decides whether an update from a state exchange is also gossiped. A joining node learns about every member,
// and none of that is new to the others. Only the sender's own entry and changes of status are worth
// spreading.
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

// Fallback for when every other member appears dead. This node may have been the one that was partitioned,
// and any member may be reachable again.
function pickAnyMember({ draft, rng }: StepContext): number | undefined {
  const nodeId = idAt(draft.table, Math.floor(rng() * sizeOf(draft.table)));
  return nodeId === draft.selfId || nodeId === 0 ? undefined : nodeId;
}
