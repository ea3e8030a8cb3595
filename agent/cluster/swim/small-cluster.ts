// Per-peer probe schedules for the SWIM failure detector in clusters of at most four live nodes. A ping from
// a peer that received this node's last ack proves as much as an ack would. So in each pair of nodes, one
// node sends the pings and the other only replies.
import { idAt, sizeOf } from './member-table';
import type { ProbeSchedule } from './state';
import { adjustHealthScore, liveCount, isAliveOrSuspect, type StepContext } from './step-context';

/**
 * Maximum number of live peers for which per-peer schedules are used. In a larger cluster, the same pair
 * rarely meets twice in a round.
 */
export const SMALL_CLUSTER_PEERS = 3;
/**
 * Maximum size of the member table for per-peer schedules, dead nodes included. The whole table is scanned in
 * each period.
 */
const MAX_TABLE_SIZE = 32;

// Probe delays, as fractions of a round (the time in which each peer must be probed once). The node that sent
// the last ping sends the next after a random delay between the first two fractions. The node that was pinged
// waits for the third fraction, and so pings only if the expected ping did not arrive. A failure is therefore
// detected no later than if both nodes pinged.
const PROBER_MIN_FRACTION = 0.7;
const PROBER_MAX_FRACTION = 0.76;
const PROBED_FRACTION = 0.82;

/** Returns whether the cluster is small enough for per-peer probe schedules. */
export function isSmallCluster(context: StepContext): boolean {
  return liveCount(context) - 1 <= SMALL_CLUSTER_PEERS && sizeOf(context.draft.table) <= MAX_TABLE_SIZE;
}

/**
 * Updates the list of schedules and returns the peers that are due for a probe. The first probes of several
 * new peers are staggered.
 */
export function dueNodes(context: StepContext): readonly number[] {
  const { draft, now, rng } = context;
  const { table, probeSchedules } = draft;
  const living = Array.from({ length: sizeOf(table) }, (_, position) => idAt(table, position)).filter(
    (nodeId) => nodeId !== draft.selfId && isAliveOrSuspect(context, nodeId),
  );
  const paceMs = probePeriodMs(context);
  draft.probeSchedules = living.map(
    (nodeId, index) =>
      probeSchedules.find((schedule) => schedule.nodeId === nodeId) ?? {
        nodeId,
        dueMs: now + index * paceMs * (1 - rng() / 2),
        answered: false,
      },
  );
  return draft.probeSchedules.filter(({ dueMs }) => dueMs <= now).map(({ nodeId }) => nodeId);
}

/**
 * Returns the time of the next probe. With no live peers, returns the time at which to check for peers again.
 */
export function nextProbeMs(context: StepContext): number {
  return context.draft.probeSchedules.reduce(
    (soonest, { dueMs }) => Math.min(soonest, dueMs),
    context.now + probeRoundMs(context),
  );
}

/** Schedules a peer's next probe after this node has pinged the peer. */
export function recordProbeSent(context: StepContext, nodeId: number): void {
  const fraction = PROBER_MIN_FRACTION + (PROBER_MAX_FRACTION - PROBER_MIN_FRACTION) * context.rng();
  updateSchedule(context, nodeId, { dueMs: context.now + fraction * probeRoundMs(context) });
}

/** Records whether a peer acked this node's latest probe. */
export function recordProbeResult(context: StepContext, nodeId: number, answered: boolean): void {
  updateSchedule(context, nodeId, { answered });
}

/**
 * Handles a ping from a peer that received this node's previous ack. Both directions work, so this node
 * postpones its own probe of the peer.
 */
export function recordMutualContact(context: StepContext, nodeId: number): void {
  const { draft, now } = context;
  if (!isSmallCluster(context) || draft.suspicions.some((suspicion) => suspicion.nodeId === nodeId)) return;
  adjustHealthScore(context, -1);
  updateSchedule(context, nodeId, { dueMs: now + PROBED_FRACTION * probeRoundMs(context) });
  draft.probeAtMs = nextProbeMs(context);
}

/** Returns whether a peer acked this node's latest probe. */
export function hasAnswered({ draft }: StepContext, nodeId: number): boolean {
  return draft.probeSchedules.some((schedule) => schedule.nodeId === nodeId && schedule.answered);
}

function updateSchedule({ draft }: StepContext, nodeId: number, changes: Partial<ProbeSchedule>): void {
  draft.probeSchedules = draft.probeSchedules.map((schedule) =>
    schedule.nodeId === nodeId ? { ...schedule, ...changes } : schedule,
  );
}

function probePeriodMs({ draft: { config, healthScore } }: StepContext): number {
  return config.smallClusterProbeIntervalMs * (healthScore + 1);
}

// Returns the time in which each peer must be probed once. A round lasts at least two periods, so the nodes
// of a two-node cluster ping each other no more often than any pair in a three-node cluster.
function probeRoundMs(context: StepContext): number {
  return probePeriodMs(context) * Math.max(2, liveCount(context) - 1);
}
