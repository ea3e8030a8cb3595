// Entry point of the scheduler, which decides where new programs start and which processes migrate. Every
// agent runs one scheduler for its own node, through agent/scheduling/balancing/balancer.ts. The scheduler is
// a pure state machine: a step takes an event and returns the next state and a list of decisions. The time
// and the random source are arguments, so that the simulator can run the same code. See
// docs/design/scheduler.md.
import { withChanges, withLoadTable, buildSelfEntry, type SchedulerState } from './state/state';
import { handleReserveRequest } from './rules/admission';
import { overdueRequests } from './state/pending-requests';
import { findPendingRequest } from './rules/reservations';
import { pruneBackoffs } from './state/backoff';
import { mergeLoadTable, selectEntries, withoutNonMembers } from './load-exchange/load-table';
import type { LoadUpdates } from './load-exchange/types';
import {
  withArrived,
  withArriving,
  findReservation,
  withoutExpired,
  withoutSampled,
} from './state/reservation-ledger';
import type {
  ArrivedEvent,
  ArrivingEvent,
  ConfigureEvent,
  GossipEvent,
  MemberEvent,
  MembersEvent,
  ReserveReplyEvent,
  SampleEvent,
  SchedulerEvent,
} from './state/events';
import { withoutExitedProcess } from './rules/exited-processes';
import { evictDisallowed } from './rules/eviction';
import { returnFileBoundGuests } from './rules/file-waits';
import { exportAgeMs } from './policies/best-candidate';
import { runnableShareOf, processLoads } from './load/load';
import { withMigrationFinished, withExternalMigration, expireMigrations } from './rules/migrations';
import { withoutDecisions, andThen, type Step } from './state/step-outcome';
import { withNextSeq, withLoadSample, withLoadChanges } from './load/local-load';
import type { Rng } from './load-exchange/gossip-peers';
import type { ProcessSample } from './load/samples';
import { withRoundTrip } from './load/latency';
import { placeProgram, handlePlacementReply } from './rules/placement';
import { getPolicy } from './policies/registry';
import { shedLoad, handleMigrationReply } from './rules/load-shedding';
import {
  withEarlyStolenArrival,
  requestWork,
  withStealReply,
  handleStealRequest,
  expireStealRequest,
} from './rules/work-stealing';
import { chooseGossipPeers, announceFreeCpu } from './rules/free-cpu-gossip';
import { usherMemory } from './rules/memory-ushering';
import { leavingPids, remainingRunnable, buildClusterView } from './rules/cluster-view';

/** Maximum time for which an incoming process counts as load if no `arrived` event follows. */
const ARRIVAL_TIMEOUT_MS = 60_000;
/**
 * An arrived process counts as reserved load until a sample shows it, but at most for this long (a little
 * over two sample periods).
 */
const UNSAMPLED_ARRIVAL_TTL_MS = 2_500;

/**
 * Applies one event to the scheduler. The given state is not modified.
 *
 * @param now the time in ms, which must never decrease between steps
 * @param rng returns random numbers in [0, 1)
 */
export function step(state: SchedulerState, event: SchedulerEvent, now: number, rng: Rng): Step {
  const handle = HANDLERS[event.kind] as Handler<SchedulerEvent>;
  const outcome = handle(state, event, now, rng);
  // Any event other than gossip may have changed whether this node has a free CPU.
  return event.kind === 'gossip' || event.kind === 'gossip-due'
    ? outcome
    : andThen(outcome, (next) => announceFreeCpu(next, now, rng));
}

type Handler<Event> = (state: SchedulerState, event: Event, now: number, rng: Rng) => Step;

const HANDLERS: {
  readonly [Kind in SchedulerEvent['kind']]: Handler<Extract<SchedulerEvent, { kind: Kind }>>;
} = {
  // Periodic events.
  gossip: receiveGossip,
  'gossip-due': (state, { to }, now, rng) =>
    andThen(expireOverdue(state, now, rng), (next) =>
      sendGossip(next, to ?? chooseGossipPeers(next, next.config.gossip.fanout, rng), true, now),
    ),
  sample: (state, event, now, rng) =>
    andThen(expireOverdue(withSample(state, event, now), now, rng), (next) =>
      decideMigrations(next, now, rng),
    ),

  // Requests and replies from other nodes, and placement requests from local launchers.
  'reserve-request': (state, event, now) => {
    const lastPlacementAtMs = event.purpose === 'launch' ? now : state.lastPlacementAtMs;
    const reservations = withoutExpired(state.reservations, now);
    return handleReserveRequest(withChanges(state, { lastPlacementAtMs, reservations }), event, now);
  },
  'reserve-response': receiveReserveReply,
  'steal-request': handleStealRequest,
  'steal-response': (state, event, now) => withoutDecisions(withStealReply(state, event, now)),
  place: (state, event, now, rng) =>
    placeProgram(withChanges(state, { lastPlacementAtMs: now }), event, now, rng),

  // Process life cycle.
  'migration-started': (state, { pid, target }, now) =>
    withoutDecisions(withExternalMigration(state, pid, target, now)),
  'migration-finished': (state, event, now, rng) => {
    const next = withMigrationFinished(state, event, now);
    return event.ok ? decideMigrations(next, now, rng) : withoutDecisions(next);
  },
  arriving: (state, event, now) => withoutDecisions(processArriving(state, event, now)),
  arrived: (state, event, now) => withoutDecisions(processArrived(state, event, now)),
  ended: (state, event, now, rng) => decideMigrations(withoutExitedProcess(state, event), now, rng),

  // Membership and configuration.
  members: (state, event) => withoutDecisions(withMembers(state, event)),
  member: (state, event) => withoutDecisions(withMember(state, event)),
  peers: (state, { nodeIds }) => withoutDecisions(withChanges(state, { peers: nodeIds })),
  degraded: (state, { degraded }) =>
    withoutDecisions(withChanges(state, { degraded, localLoad: withNextSeq(state.localLoad) })),
  'round-trip': (state, { nodeId, ms }) =>
    withoutDecisions(withChanges(state, { roundTripTimes: withRoundTrip(state.roundTripTimes, nodeId, ms) })),
  balance: (state, { on }) => withoutDecisions(withChanges(state, { balance: on, lastCause: undefined })),
  admission: (state, { admission }) =>
    withoutDecisions(withChanges(state, { admission, localLoad: withNextSeq(state.localLoad) })),
  criu: (state, { hasCriu }) =>
    withoutDecisions(withChanges(state, { hasCriu, localLoad: withNextSeq(state.localLoad) })),
  configure: (state, event) => withoutDecisions(withConfiguration(state, event)),
};

// Runs the rules in order of priority: memory ushering, eviction of processes whose node sets forbid this
// node, sending home guests that mostly wait for their home's files, load shedding and work stealing.
function decideMigrations(state: SchedulerState, now: number, rng: Rng): Step {
  let outcome = usherMemory(withChanges(state, { lastDecisionAtMs: now }), now);
  outcome = andThen(outcome, (next) => evictDisallowed(next, now, rng));
  outcome = andThen(outcome, (next) => returnFileBoundGuests(next, now));
  outcome = andThen(outcome, (next) => shedLoad(next, now, rng));
  return andThen(outcome, (next) => requestWork(next, now, rng));
}

function receiveGossip(state: SchedulerState, event: GossipEvent, now: number, rng: Rng): Step {
  const reply = sendGossip(
    withLoadUpdates(state, event.entries, now),
    event.wantsReply ? [event.from] : [],
    false,
    now,
  );
  return andThen(reply, (next) => {
    const isTooSoon = now - next.lastDecisionAtMs < next.config.policy.minDecisionIntervalMs;
    return isTooSoon || !getPolicy(next.policyName).reactsToGossip
      ? withoutDecisions(next)
      : decideMigrations(next, now, rng);
  });
}

function sendGossip(state: SchedulerState, to: readonly number[], wantsReply: boolean, now: number): Step {
  if (to.length === 0) return withoutDecisions(state);
  const entry = buildSelfEntry(state);
  const entries = selectEntries(state.loadTable, entry, now, state.config.gossip);
  const next =
    entry === undefined || entry === state.lastAdvertised?.entry
      ? state
      : withChanges(state, { lastAdvertised: { localLoad: state.localLoad, entry } });
  return { state: next, decisions: [{ kind: 'gossip', to, entries, wantsReply }] };
}

function withLoadUpdates(state: SchedulerState, entries: LoadUpdates, now: number): SchedulerState {
  const { nodeId, gossip: config } = state.config;
  const loadTable = mergeLoadTable(state.loadTable, entries, nodeId, now, config);
  return loadTable === state.loadTable ? state : withLoadTable(state, loadTable);
}

function withSample(state: SchedulerState, { node, processes }: SampleEvent, now: number): SchedulerState {
  const { localLoad, config } = state;
  const next = withChanges(state, {
    localLoad: withLoadSample(localLoad, node, remainingRunnable(state), 0, now),
    processes,
    smoothedLoads: processLoads(state.smoothedLoads, processes),
    reservations: withoutSampled(state.reservations, processes, (process) =>
      runnableShareOf(process, node.runnable, node),
    ),
    // Keep the backoff of a migrating process, which may be missing from a sample and still return.
    processBackoffs:
      state.processBackoffs.size === 0
        ? state.processBackoffs
        : pruneBackoffs(state.processBackoffs, isTracked(state, processes)),
  });
  // exportAgeMs, the highest CPU time of any migratable process, stays 0 if there are no processes.
  if (processes.length === 0) return next;
  const view = buildClusterView(next);
  return view === undefined
    ? next
    : withChanges(next, {
        localLoad: withLoadChanges(next.localLoad, { exportAgeMs: exportAgeMs(view, now, config.policy) }),
      });
}

function isTracked(state: SchedulerState, processes: readonly ProcessSample[]): (pid: number) => boolean {
  const present = new Set(processes.map(({ pid }) => pid));
  const leaving = leavingPids(state);
  return (pid) => present.has(pid) || leaving.has(pid);
}

// Expires unanswered requests, unused reservations, and migrations whose result never arrived.
function expireOverdue(state: SchedulerState, now: number, rng: Rng): Step {
  const { pendingRequests, activeMigrations, reservations, stealing, config } = state;
  if (
    pendingRequests.length + activeMigrations.length + reservations.all.length === 0 &&
    stealing.pending === undefined
  )
    return withoutDecisions(state);
  const clean = expireStealRequest(
    expireMigrations(withChanges(state, { reservations: withoutExpired(state.reservations, now) }), now),
    now,
  );
  return overdueRequests(pendingRequests, now, config.policy.replyTimeoutMs).reduce((step, { id, to }) => {
    const reply = {
      kind: 'reserve-response',
      from: to,
      id,
      granted: false,
      runnable: 0,
      refusalKind: 'unreachable',
      reason: 'the request timed out',
    } as const;
    return andThen(step, (next) => receiveReserveReply(next, reply, now, rng));
  }, withoutDecisions(clean));
}

function receiveReserveReply(before: SchedulerState, reply: ReserveReplyEvent, now: number, rng: Rng): Step {
  const state = reply.hints === undefined ? before : withLoadUpdates(before, reply.hints, now);
  const request = findPendingRequest(state, reply);
  if (request === undefined) return withoutDecisions(state); // a late reply to an expired request
  return request.cause === 'launch'
    ? handlePlacementReply(state, request, reply, now, rng)
    : handleMigrationReply(state, request, reply, now, rng);
}

function processArriving(
  state: SchedulerState,
  { pid, reservation }: ArrivingEvent,
  now: number,
): SchedulerState {
  const ready = reservation === undefined ? state : withEarlyStolenArrival(state, reservation.from, pid, now);
  const matched = findReservation(ready.reservations, pid, reservation);
  return withChanges(ready, {
    reservations: withArriving(ready.reservations, pid, matched, now + ARRIVAL_TIMEOUT_MS),
    localLoad: withNextSeq(ready.localLoad, 1),
  });
}

function processArrived(state: SchedulerState, { pid, ok }: ArrivedEvent, now: number): SchedulerState {
  return withChanges(state, {
    reservations: withArrived(state.reservations, pid, ok, now + UNSAMPLED_ARRIVAL_TTL_MS),
    localLoad: withNextSeq(state.localLoad),
  });
}

function withMembers(state: SchedulerState, event: MembersEvent): SchedulerState {
  const others = event.members.filter(({ nodeId }) => nodeId !== state.config.nodeId);
  const members = new Map(others.map(({ nodeId, status }) => [nodeId, status]));
  return withChanges(state, {
    members,
    changedMembers: new Map(),
    loadTable: withoutNonMembers(state.loadTable, members),
    nodeBackoffs: pruneBackoffs(state.nodeBackoffs, (nodeId) => members.has(nodeId)),
    roundTripTimes: new Map([...state.roundTripTimes].filter(([nodeId]) => members.has(nodeId))),
  });
}

function withMember(state: SchedulerState, { nodeId, status }: MemberEvent): SchedulerState {
  if (nodeId === state.config.nodeId) return state;
  const changedMembers = new Map(state.changedMembers);
  // `changedMembers` holds only the statuses that differ from `members`. The `members` map is never modified,
  // because simulated nodes share the map.
  if (state.members.get(nodeId) === status) changedMembers.delete(nodeId);
  else changedMembers.set(nodeId, status);
  return withChanges(state, { changedMembers });
}

function withConfiguration(
  state: SchedulerState,
  { policy: policyName, options, switches }: ConfigureEvent,
): SchedulerState {
  const policy = { ...state.config.policy, ...options };
  const next = withChanges(state, { policyName, config: { ...state.config, policy }, lastCause: undefined });
  return switches === undefined
    ? next
    : withChanges(next, { switches, localLoad: withNextSeq(state.localLoad) });
}
