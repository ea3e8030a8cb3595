// Both sides of work stealing in the scheduler. A node with a free CPU requests work from the most loaded
// node in its load table, and that node (the donor) sends the process that gains most. Many idle nodes can
// thus relieve an overloaded node concurrently.
import { isOwnerClaim } from './owner';
import { withChanges, advertisedAdmission, statusOf, type SchedulerState } from '../state/state';
import { runnableAfterArrival, EPSILON } from '../policies/balance-targets';
import { findReservation, withReservation } from '../state/reservation-ledger';
import { hasFreeCpu } from '../policies/placement-choice';
import type { LoadEntry, NodeReport } from '../load-exchange/types';
import { SortedLoadTable } from '../load-exchange/sorted-load-table';
import type { PolicyConfig } from '../config/config';
import type { StealReplyEvent, StealRequestEvent } from '../state/events';
import { costFactor, gainMs, effectiveCapacity } from '../policies/gain';
import { findBestCandidate, eligibleProcesses } from '../policies/best-candidate';
import { stretch } from '../load/load';
import { memoryReserveBytes } from '../load/memory';
import { DEFAULT_FIXED_COST_MS } from '../load/migration-cost';
import { withMigrationDecided, withMigrationStarted } from './migrations';
import { withoutDecisions, type Step } from '../state/step-outcome';
import { withNextSeq } from '../load/local-load';
import type { Rng } from '../load-exchange/gossip-peers';
import { localStretch } from '../policies/balance';
import { getPolicy } from '../policies/registry';
import { formatCpus } from '../state/format';
import { gainReason } from '../policies/reasons';
import { outboundCount } from './load-shedding';
import { isAliveAndFresh, type Target } from '../policies/targets';
import type { ClusterView } from '../policies/view';
import { buildClusterView } from './cluster-view';

/**
 * Requests work if this node has a free CPU and another node has a process that would gain from migrating
 * here.
 */
export function requestWork(state: SchedulerState, now: number, rng: Rng): Step {
  const {
    stealing,
    config: { policy: config },
    localLoad: { sample },
  } = state;
  if (
    !mayRequestWork(state) ||
    sample === undefined ||
    stealing.pending !== undefined ||
    stealing.nextAtMs > now
  )
    return withoutDecisions(state);
  const view = buildClusterView(state);
  if (view === undefined || !hasFreeCpu(view, config)) return withoutDecisions(state);
  const postponed = withChanges(state, {
    stealing: { ...stealing, nextAtMs: now + Math.max(config.pullIntervalMs, stealing.backoffMs) },
  });
  const donor = mostLoadedNode(view, now, config, rng);
  if (donor === undefined) return withoutDecisions(postponed);
  const { cpus, speed, freeMemoryBytes, totalMemoryBytes, hasInteractiveUser } = sample;
  const id = state.nextId;
  const report = {
    ...effectiveCapacity({ cpus, speed }, hasInteractiveUser, config),
    runnable: view.projectedRunnable,
    freeMemoryBytes: Math.max(0, freeMemoryBytes - memoryReserveBytes(totalMemoryBytes, config)),
  };
  return {
    state: withChanges(postponed, {
      nextId: id + 1,
      stealing: { ...postponed.stealing, pending: { id, to: donor.nodeId, sentAtMs: now } },
    }),
    decisions: [{ kind: 'steal', to: donor.nodeId, id, report }],
  };
}

/**
 * Handles the donor's reply. If a process is coming, this node reserves capacity for the process. After a
 * refusal, the next request is delayed with exponential backoff.
 */
export function withStealReply(
  state: SchedulerState,
  { from, id, pid }: StealReplyEvent,
  now: number,
): SchedulerState {
  const {
    stealing,
    config: { policy: config },
  } = state;
  if (stealing.pending?.id !== id || stealing.pending.to !== from) return state;
  if (pid === 0) {
    const backoffMs = Math.min(
      config.maxPullIntervalMs,
      2 * Math.max(config.pullIntervalMs / 2, stealing.backoffMs),
    );
    return withChanges(state, { stealing: { pending: undefined, nextAtMs: now + backoffMs, backoffMs } });
  }
  const reservations = withReservation(state.reservations, {
    from,
    id,
    purpose: 'move',
    pid,
    demand: 1,
    rssBytes: 0,
    expiresAtMs: now + config.reservationMs,
  });
  return withChanges(state, {
    reservations,
    localLoad: withNextSeq(state.localLoad),
    stealing: { pending: undefined, nextAtMs: now, backoffMs: 0 },
  });
}

/**
 * Handles an idle node's request by migrating the process that gains most on that node. Refuses if no process
 * gains.
 */
export function handleStealRequest(
  state: SchedulerState,
  { from, id, report }: StealRequestEvent,
  now: number,
): Step {
  const deny = (reason: string): Step => ({
    state,
    decisions: [{ kind: 'steal-reply', to: from, id, pid: 0, reason }],
  });
  const {
    config: { policy: config, nodeName },
  } = state;
  const view = buildClusterView(state);
  if (view === undefined || !mayDonateWork(state))
    return deny(`${nodeName} does not allow work stealing now`);
  if (statusOf(state, from) !== 'alive')
    return deny(`${nodeName} does not consider the requesting node alive`);
  if (outboundCount(state) >= config.maxOutbound)
    return deny(`${nodeName} has ${outboundCount(state)} outgoing migrations, which is the limit`);
  const target = requesterAsTarget(from, state.loadTable.get(from), report, now);
  const currentStretch = localStretch(view, config) * (1 - EPSILON);
  const best = findBestCandidate(
    eligibleProcesses(view, now, config),
    target,
    currentStretch,
    view,
    now,
    config,
  );
  if (best === undefined)
    return deny(
      `${nodeName} has ${view.sustainedRunnable.toFixed(1)} runnable on ${formatCpus(view.node.cpus)} and no process that would gain by migrating`,
    );
  const { process, demand } = best.candidate;
  const reason = `${gainReason({ ...view, meanRunnable: view.sustainedRunnable }, best)}, because ${target.entry.name} requested work`;
  const decided = withMigrationDecided(
    state,
    { pid: process.pid, target: from, demand, expectedRunnable: report.runnable + demand },
    now,
  );
  return {
    state: { ...withMigrationStarted(decided, process.pid, from, now), lastCause: undefined },
    decisions: [
      { kind: 'steal-reply', to: from, id, pid: process.pid, reason },
      {
        kind: 'migrate',
        pid: process.pid,
        target: from,
        limitRunnable: best.limitRunnable,
        reason,
        reservation: id,
      },
    ],
  };
}

/** Treats a request that the donor has not answered within `replyTimeoutMs` as refused. */
export function expireStealRequest(state: SchedulerState, now: number): SchedulerState {
  const { pending } = state.stealing;
  if (pending === undefined || now - pending.sentAtMs < state.config.policy.replyTimeoutMs) return state;
  return withStealReply(
    state,
    { kind: 'steal-response', from: pending.to, id: pending.id, pid: 0, reason: 'the request timed out' },
    now,
  );
}

/**
 * Handles a stolen process that starts to arrive from the node `from` before that node's reply does. The
 * arrival counts as the reply.
 */
export function withEarlyStolenArrival(
  state: SchedulerState,
  from: number,
  pid: number,
  now: number,
): SchedulerState {
  const { pending } = state.stealing;
  if (pending === undefined || pending.to !== from || findReservation(state.reservations, pid) !== undefined)
    return state;
  return withStealReply(
    state,
    { kind: 'steal-response', from, id: pending.id, pid, reason: 'the process is arriving' },
    now,
  );
}

function mayDonateWork(state: SchedulerState): boolean {
  return (
    state.balance &&
    (state.admission === 'open' || isOwnerClaim(state.admission)) &&
    state.config.policy.pull &&
    getPolicy(state.policyName).stealsWork
  );
}

// A node that hides its load (`krgadm node quiet`) does not request work, because the request would reveal
// the load.
function mayRequestWork(state: SchedulerState): boolean {
  return mayDonateWork(state) && advertisedAdmission(state) === 'open';
}

// Picks the donor: the node with the highest stretch (slowdown) among the nodes whose longest-running process
// would gain from migrating here. Near ties are broken at random, so that idle nodes do not all ask the same
// donor.
function mostLoadedNode(
  view: ClusterView,
  now: number,
  config: PolicyConfig,
  rng: Rng,
): NodeReport | undefined {
  const stretchIfStolen = stretch(
    runnableAfterArrival(view.projectedRunnable, 1, config),
    effectiveCapacity(view.node, view.node.hasInteractiveUser, config),
  );
  const costMs = costFactor(view.lastPlacementAtMs, now, config) * DEFAULT_FIXED_COST_MS;
  const overloaded: { report: NodeReport; nodeStretch: number }[] = [];
  let maxStretch = 0;
  SortedLoadTable.of(view.loadTable).some((report, sampledAtMs) => {
    // The table is sorted newest first, so one report that is too old ends the scan.
    if (now - sampledAtMs > config.maxReportAgeMs) return true;
    const { nodeId, exportAgeMs, runnable, interactive } = report;
    if (exportAgeMs <= 0) return false;
    const nodeStretch = stretch(runnable, effectiveCapacity(report, interactive, config));
    if (
      gainMs(exportAgeMs, nodeStretch, stretchIfStolen, costMs) <= 0 ||
      !isAliveAndFresh({ nodeId, sampledAtMs }, view, now, config)
    )
      return false;
    overloaded.push({ report, nodeStretch });
    maxStretch = Math.max(maxStretch, nodeStretch);
    return false;
  });
  const tied = overloaded.filter(
    ({ report, nodeStretch }) =>
      (maxStretch - nodeStretch) * report.cpus * report.speed <= config.nearTieRunnable,
  );
  return tied[Math.floor(rng() * tied.length)]?.report;
}

// Builds a target from the values in the request, which are fresher than the requester's entry in the load
// table.
function requesterAsTarget(
  nodeId: number,
  cached: LoadEntry | undefined,
  { cpus, speed, runnable, freeMemoryBytes }: StealRequestEvent['report'],
  now: number,
): Target {
  const entry: LoadEntry = {
    nodeId,
    name: cached?.name ?? `node ${nodeId}`,
    bootEpoch: 0,
    seq: 0,
    cpus,
    speed,
    upperRunnable: runnable,
    runnable,
    reserved: 0,
    exportAgeMs: 0,
    freeMemoryBytes,
    totalMemoryBytes: 0,
    degraded: false,
    interactive: false,
    admission: 'open',
    sampledAtMs: now,
  };
  return { entry, runnable };
}
