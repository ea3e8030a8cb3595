// The probing side of the SWIM failure detector. This module chooses the node to ping in each period,
// requests indirect probes when an ack is late, and suspects the target when a probe fails. In an indirect
// probe, another node (a helper) pings the target, and replies with a nack if the target is silent.
import { isAckOf } from './probe-replies';
import {
  adjustHealthScore,
  isAliveOrSuspect,
  nextSeq,
  pickPeers,
  piggyback,
  liveCount,
  sendMessage,
  type StepContext,
} from './step-context';
import { formatNodeIds, suspectNode } from './member-updates';
import {
  dueNodes,
  SMALL_CLUSTER_PEERS,
  hasAnswered,
  isSmallCluster,
  nextProbeMs,
  recordProbeResult,
  recordProbeSent,
} from './small-cluster';
import type { AckMessage, NackMessage, PingMessage } from './messages';
import { idAt, memberAt, sizeOf } from './member-table';
import type { Probe, ProbeRound } from './state';
import { finalPingMs } from './suspicion';
import { findRingSuccessor } from './probe-ring';

/**
 * Maximum number of table positions scanned in one search for a target. This bounds the work when few nodes
 * qualify.
 */
const MAX_SKIPPED = 1_024;

/**
 * Runs the timers of open probes: resends pings, requests indirect probes, and handles probes that have
 * failed.
 */
export function advanceProbes(context: StepContext): void {
  const { draft, now } = context;
  if (
    !draft.probes.some(
      (pending) => Math.min(pending.resendAtMs, pending.indirectAtMs, pending.failsAtMs) <= now,
    )
  )
    return;
  const failed = draft.probes.filter(({ failsAtMs }) => failsAtMs <= now);
  draft.probes = draft.probes
    .filter(({ failsAtMs }) => failsAtMs > now)
    .map((pending) => probeIndirectlyIfDue(context, resendIfDue(context, pending)));
  for (const probe of failed) handleFailedProbe(context, probe);
}

/** Starts this period's probe if it is due, and schedules the next probe. */
export function probeNext(context: StepContext): void {
  const { draft, now } = context;
  if (draft.probeAtMs > now) return;
  if (isSmallCluster(context)) return probeSmallCluster(context);
  const { config, healthScore } = draft;
  const isSmall = liveCount(context) - 1 <= SMALL_CLUSTER_PEERS;
  const intervalMs =
    (isSmall ? config.smallClusterProbeIntervalMs : config.probeIntervalMs) * (healthScore + 1);
  draft.probeAtMs = Math.max(draft.probeAtMs, now - intervalMs / 2) + intervalMs;
  const target = ringTarget(context) || nextTarget(context);
  if (target !== 0) probeNode(context, target);
}

// In a small cluster, each peer has its own probe schedule. The next probe is scheduled on sending, so a peer
// that does not ack is probed again on time.
function probeSmallCluster(context: StepContext): void {
  for (const target of dueNodes(context)) {
    recordProbeSent(context, target);
    probeNode(context, target);
  }
  context.draft.probeAtMs = nextProbeMs(context);
}

/**
 * Pings a node and tracks the probe until it is acked or fails. Does nothing if `maxProbes` probes are open.
 */
export function probeNode(context: StepContext, target: number): void {
  const { draft, now } = context;
  const { config, healthScore } = draft;
  if (draft.probes.length >= config.maxProbes) return;
  const seq = nextSeq(context);
  const timeoutMs = Math.min(config.probeIntervalMs, config.probeTimeoutMs * (healthScore + 1));
  const failsAtMs = now + config.probeIntervalMs * (healthScore + 1);
  draft.probes = [
    ...draft.probes,
    {
      seq,
      target,
      entry: memberAt(draft.table, target),
      resendAtMs: now + timeoutMs / 8,
      indirectAtMs: now + timeoutMs,
      failsAtMs,
      helpers: [],
      nacks: [],
    },
  ];
  sendMessage(context, target, buildPing(context, seq, target));
}

/**
 * Sends a ping without waiting for an ack. The ping tells a suspect or dead target about its status, so that
 * the target can refute.
 */
export function sendUntrackedPing(context: StepContext, target: number): void {
  sendMessage(context, target, { kind: 'ping', seq: nextSeq(context), updates: piggyback(context, target) });
}

/**
 * Pings each suspect one last time shortly before it would be declared dead. Gossip does not always reach
 * every node, so this node may have missed a refutation. If this node has open streams to peers, suspects
 * without a stream are skipped, and this node relies on gossip from those peers.
 */
export function pingSuspectsBeforeDeadline(context: StepContext): void {
  const { draft, now } = context;
  const due = draft.suspicions.filter((suspicion) => finalPingMs(suspicion, draft.config) <= now);
  if (due.length === 0) return;
  draft.suspicions = draft.suspicions.map((suspicion) =>
    due.includes(suspicion) ? { ...suspicion, finalPingSent: true } : suspicion,
  );
  for (const { nodeId } of due)
    if (draft.peers.length === 0 || draft.peers.includes(nodeId)) sendUntrackedPing(context, nodeId);
}

/** Periodically pings one random dead member, so that the two sides of a healed partition find each other. */
export function pingDead(context: StepContext): void {
  const { draft, now, rng } = context;
  if (draft.deadProbeAtMs > now) return;
  draft.deadProbeAtMs = now + draft.config.deadProbeIntervalMs;
  const size = sizeOf(draft.table);
  const start = Math.floor(rng() * size);
  for (let passed = 0; draft.table.counts.dead > 0 && passed < Math.min(size, MAX_SKIPPED); passed += 1) {
    const nodeId = idAt(draft.table, (start + passed) % size);
    if (memberAt(draft.table, nodeId)?.status === 'dead') return sendUntrackedPing(context, nodeId);
  }
}

/**
 * Completes the probe that a direct or forwarded ack belongs to.
 *
 * @returns false if the ack matches none of this node's own probes
 */
export function receiveAck(context: StepContext, ack: AckMessage): boolean {
  const { draft } = context;
  const probe = draft.probes.find((pending) => isAckOf(ack, pending));
  if (probe === undefined) return false;
  recordProbeResult(context, probe.target, true);
  draft.probes = draft.probes.filter(({ seq }) => seq !== probe.seq);
  adjustHealthScore(context, -1);
  return true;
}

/**
 * Records that a helper could not reach the target either. A nack shows that the fault is not this node's own
 * network or slowness.
 */
export function receiveNack(context: StepContext, from: number, { seq }: NackMessage): void {
  const { draft } = context;
  draft.probes = draft.probes.map((pending) =>
    pending.seq === seq && pending.helpers.includes(from) && !pending.nacks.includes(from)
      ? { ...pending, nacks: [...pending.nacks, from] }
      : pending,
  );
}

function buildPing(context: StepContext, seq: number, target: number): PingMessage {
  return {
    kind: 'ping',
    seq,
    updates: piggyback(context, target),
    ...(hasAnswered(context, target) ? { answered: true } : {}),
  };
}

// Sends an unanswered ping a second time. Without the resend, a stall of the target that begins just after a
// lost ping would be timed from that ping, and would appear longer than it is.
function resendIfDue(context: StepContext, pending: Probe): Probe {
  if (pending.resendAtMs > context.now) return pending;
  sendMessage(context, pending.target, buildPing(context, pending.seq, pending.target));
  return { ...pending, resendAtMs: Infinity };
}

function probeIndirectlyIfDue(context: StepContext, pending: Probe): Probe {
  const { draft, now } = context;
  if (pending.indirectAtMs > now) return pending;
  const { seq, target } = pending;
  const helpers = pickPeers(context, draft.config.indirectProbes, target);
  for (const helper of helpers)
    sendMessage(context, helper, { kind: 'ping-req', seq, target, updates: piggyback(context, helper) });
  return { ...pending, indirectAtMs: Infinity, helpers };
}

// Suspects the target of a failed probe. Each helper that sent neither an ack nor a nack points to a local
// problem, and adds one to this node's health score, which is 0 when healthy and slows probing as it grows.
// If there were no helpers, the failure itself adds one.
function handleFailedProbe(context: StepContext, probe: Probe): void {
  if (isOutdated(context, probe)) return;
  const { target, helpers, nacks } = probe;
  recordProbeResult(context, target, false);
  if (!isAliveOrSuspect(context, target)) return;
  adjustHealthScore(context, helpers.length > 0 ? helpers.length - nacks.length : 1);
  const viaText = helpers.length > 0 ? ` or indirect probes through ${formatNodeIds(helpers)}` : '';
  const reason = `node ${target} did not answer a probe from node ${context.draft.selfId}${viaText}`;
  // Each helper that sent a nack counts as a confirmation of the suspicion.
  for (const by of [context.draft.selfId, ...nacks]) suspectNode(context, target, reason, by);
  sendUntrackedPing(context, target);
}

// Returns whether the target has restarted or refuted a suspicion since the ping. A probe stays open for up to
// 4 s, so the pings to a crashed agent would otherwise make the next agent a suspect.
function isOutdated({ draft }: StepContext, { target, entry }: Probe): boolean {
  const current = memberAt(draft.table, target);
  return current?.bootEpoch !== entry?.bootEpoch || current?.incarnation !== entry?.incarnation;
}

// Returns this node's ring successor on every second call, and 0 on the other calls. The successor is the
// next alive node in a fixed circular order of the node IDs (see probe-ring.ts).
function ringTarget({ draft }: StepContext): number {
  draft.probedSuccessorLast = !draft.probedSuccessorLast;
  if (!draft.probedSuccessorLast) return 0;
  if (draft.ringSuccessor?.table !== draft.table)
    draft.ringSuccessor = findRingSuccessor(draft.selfId, draft.table);
  return draft.ringSuccessor.nodeId;
}

// Returns the next alive or suspect node in the probe round, or 0 if none is found. The order is random but
// stays the same between rounds, so each node comes up exactly once in N - 1 calls. Reshuffling after each
// round would allow gaps of up to 2N - 3.
function nextTarget(context: StepContext): number {
  const { draft, rng } = context;
  const size = sizeOf(draft.table);
  let round = draft.round?.size === size ? draft.round : newRound(size, rng);
  for (let skipped = 0; skipped < Math.min(size, MAX_SKIPPED); skipped += 1) {
    const nodeId = idAt(draft.table, (round.offset + round.index * round.stride) % size);
    round = { ...round, index: (round.index + 1) % size };
    if (nodeId === draft.selfId || !isAliveOrSuspect(context, nodeId)) continue;
    draft.round = round;
    return nodeId;
  }
  draft.round = round;
  return 0;
}

function newRound(size: number, rng: () => number): ProbeRound {
  let stride = 1 + Math.floor(rng() * Math.max(1, size - 1));
  while (greatestCommonDivisor(stride, size) !== 1) stride = (stride % size) + 1;
  return { size, offset: Math.floor(rng() * size), stride, index: 0 };
}

function greatestCommonDivisor(left: number, right: number): number {
  return right === 0 ? left : greatestCommonDivisor(right, left % right);
}
