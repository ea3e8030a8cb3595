// Among few nodes: when each other is asked next. A ping of a node that has heard our answers is as good as
// its answer to ours, so of each pair one asks and the other is content.
import { idAt, sizeOf } from './member-table';
import type { ProbeSchedule } from './state';
import { adjustHealthScore, liveCount, isAliveOrSuspect, type StepContext } from './step-context';

/**
 * With at most so many others each has a time of its own to be asked; among more a pair rarely meets twice in
 * a round.
 */
export const SMALL_CLUSTER_PEERS = 3;
/** Of nodes known at all, the dead included: they are looked through in each period. */
const MAX_TABLE_SIZE = 32;

// Parts of the time in which each is to be asked once: who asked does so again between the first two, who was
// asked only when that did not come. So a node that dies is missed no later than if both asked.
const PROBER_MIN_FRACTION = 0.7;
const PROBER_MAX_FRACTION = 0.76;
const PROBED_FRACTION = 0.82;

/** Whether each node has a time of its own. */
export function isSmallCluster(context: StepContext): boolean {
  return liveCount(context) - 1 <= SMALL_CLUSTER_PEERS && sizeOf(context.draft.table) <= MAX_TABLE_SIZE;
}

/** Those to be asked now; of several that are new one after another. */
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

/** When somebody is to be asked next; without anybody, when it is looked again. */
export function nextProbeMs(context: StepContext): number {
  return context.draft.probeSchedules.reduce(
    (soonest, { dueMs }) => Math.min(soonest, dueMs),
    context.now + probeRoundMs(context),
  );
}

/** We ask it now. */
export function recordProbeSent(context: StepContext, nodeId: number): void {
  const fraction = PROBER_MIN_FRACTION + (PROBER_MAX_FRACTION - PROBER_MIN_FRACTION) * context.rng();
  updateSchedule(context, nodeId, { dueMs: context.now + fraction * probeRoundMs(context) });
}

/** It answered us, or failed to. */
export function recordProbeResult(context: StepContext, nodeId: number, answered: boolean): void {
  updateSchedule(context, nodeId, { answered });
}

/** It asked us and has heard our answer to its last question: all is well in both directions. */
export function recordMutualContact(context: StepContext, nodeId: number): void {
  const { draft, now } = context;
  if (!isSmallCluster(context) || draft.suspicions.some((suspicion) => suspicion.nodeId === nodeId)) return;
  adjustHealthScore(context, -1);
  updateSchedule(context, nodeId, { dueMs: now + PROBED_FRACTION * probeRoundMs(context) });
  draft.probeAtMs = nextProbeMs(context);
}

/** Whether it answered when we asked last. */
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

// Two nodes ask each other no more often than each two of three do: one more to be asked is not sooner
// missed.
function probeRoundMs(context: StepContext): number {
  return probePeriodMs(context) * Math.max(2, liveCount(context) - 1);
}
