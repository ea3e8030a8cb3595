// Emptying a node, as a state machine beside the scheduler's own: which move begins next, and where it goes.
import type { PolicyConfig } from '../config/config';
import type { DrainCandidate } from './drain-order';
import type { Rng } from '../load-exchange/gossip-peers';
import type { LoadEntry } from '../load-exchange/types';
import { bestOffer, findTargets, reportedUpper, type Target, type TargetInput } from '../policies/targets';

/** A unit that is on its way, or has arrived so lately that its new node's news does not show it. */
interface InFlightTree {
  readonly tree: DrainCandidate;
  readonly node: number;
  /** News sampled from then on, in ms, shows the arrival; Infinity while the move is under way. */
  readonly visibleFromMs: number;
}

export interface DrainState {
  readonly waiting: readonly DrainCandidate[];
  readonly inFlight: readonly InFlightTree[];
  /** Nodes that refused, by PID of the unit. */
  readonly refused: ReadonlyMap<number, readonly number[]>;
  /** Why units stay that nobody took, by PID. */
  readonly stuck: ReadonlyMap<number, string>;
  /** No further move begins. */
  readonly stopped: boolean;
}

/** Begin this move. */
export interface DrainMigration {
  readonly tree: DrainCandidate;
  readonly node: number;
}

/**
 * Moves at once for each CPU: a move waits for messages, for the kernel and for the other node most of its
 * time.
 */
const MIGRATIONS_PER_CPU = 4;
const MAX_MIGRATIONS = 16;
/** Different nodes a unit is offered to. What keeps it here mostly keeps it from everywhere. */
const MAX_TARGETS_PER_TREE = 3;
/** A sleeping unit weighs this many runnable tasks, so that sleepers spread over equal nodes. */
const MIN_DEMAND = 0.1;
const NO_TARGET_MESSAGE = 'no other node is accepting processes';

/** Nothing found and nothing begun yet. */
export const INITIAL_DRAIN_STATE: DrainState = {
  waiting: [],
  inFlight: [],
  refused: new Map(),
  stuck: new Map(),
  stopped: false,
};

/** How many moves may be under way at once. */
export function maxConcurrentMigrations(cpus: number): number {
  return Math.max(MIGRATIONS_PER_CPU, Math.min(MAX_MIGRATIONS, Math.floor(cpus * MIGRATIONS_PER_CPU)));
}

/** The state with these units to move, in this order. */
export function withTrees(state: DrainState, trees: readonly DrainCandidate[]): DrainState {
  return { ...state, waiting: trees };
}

/** Nothing further begins; what is under way ends as it may. */
export function stopped(state: DrainState): DrainState {
  return { ...state, waiting: [], stopped: true };
}

/** How many moves are under way. */
export function activeMigrationCount(state: DrainState): number {
  return state.inFlight.filter((sent) => sent.visibleFromMs === Infinity).length;
}

/** What begins now, as far as `most` moves at once allow; a unit that nobody takes is stuck. */
export function startDrainMigrations(
  state: DrainState,
  view: TargetInput,
  maxConcurrent: number,
  now: number,
  config: PolicyConfig,
  rng: Rng,
): { state: DrainState; migrations: readonly DrainMigration[] } {
  let next = state;
  const migrations: DrainMigration[] = [];
  for (const tree of state.waiting) {
    if (activeMigrationCount(next) >= maxConcurrent) break;
    const node = chooseDestination(next, tree, view, now, config, rng);
    const waiting = next.waiting.filter((other) => other !== tree);
    if (node === undefined) {
      next = {
        ...next,
        waiting,
        stuck: new Map(next.stuck).set(tree.pid, next.stuck.get(tree.pid) ?? NO_TARGET_MESSAGE),
      };
      continue;
    }
    migrations.push({ tree, node });
    next = { ...next, waiting, inFlight: [...next.inFlight, { tree, node, visibleFromMs: Infinity }] };
  }
  return { state: next, migrations };
}

/**
 * A move has ended; `refusal` is the sentence when the unit is where it was. It is offered to another node
 * first thing, unless that was the last.
 */
export function finishDrainMigration(
  state: DrainState,
  { tree, node }: DrainMigration,
  refusal: string | undefined,
  now: number,
  config: PolicyConfig,
): DrainState {
  const others = state.inFlight.filter(
    (sent) => sent.tree.pid !== tree.pid && sent.visibleFromMs + config.maxReportAgeMs > now,
  );
  if (refusal === undefined)
    return { ...state, inFlight: [...others, { tree, node, visibleFromMs: now + config.settleMs }] };
  const nodes = [...(state.refused.get(tree.pid) ?? []), node];
  const shouldRetry = !state.stopped && nodes.length < MAX_TARGETS_PER_TREE;
  return {
    ...state,
    inFlight: others,
    waiting: shouldRetry ? [tree, ...state.waiting] : state.waiting,
    refused: new Map(state.refused).set(tree.pid, nodes),
    stuck: new Map(state.stuck).set(tree.pid, refusal),
  };
}

// A guest goes home if it can, like anybody who is asked to leave; all others where the balancer would send
// them.
function chooseDestination(
  state: DrainState,
  tree: DrainCandidate,
  view: TargetInput,
  now: number,
  config: PolicyConfig,
  rng: Rng,
): number | undefined {
  const refused = state.refused.get(tree.pid) ?? [];
  // A node that takes no guests takes its own.
  const isOpen = ({ admission, nodeId }: LoadEntry): boolean =>
    admission === 'open' || (tree.isGuest && nodeId === tree.home && admission !== 'draining');
  const targets = findTargets(view, now, config, reportedUpper, isOpen)
    .map((target) => withInFlightLoad(target, state.inFlight))
    .filter(({ entry }) => !refused.includes(entry.nodeId));
  const process = {
    ...tree.nodes,
    pid: tree.pid,
    name: tree.name,
    load: tree.load,
    migratable: true,
    rssBytes: tree.rssBytes,
    arrivedAtMs: 0,
    startedAtMs: 0,
    migrationCount: 0,
    migrationCostMs: 0,
  };
  const candidate = { process, smoothedLoad: tree.load, demand: Math.max(tree.load, MIN_DEMAND), rank: 1 };
  const best = (among: readonly Target[]): number | undefined =>
    bestOffer(candidate, among, { isWorthwhile: () => true, refusedBy: undefined }, config, rng)?.target.entry
      .nodeId;
  return (
    (tree.isGuest ? best(targets.filter(({ entry }) => entry.nodeId === tree.home)) : undefined) ??
    best(targets)
  );
}

// As the node will be when what was sent there has come.
function withInFlightLoad({ entry, runnable }: Target, inFlight: readonly InFlightTree[]): Target {
  const incoming = inFlight.filter(
    (sent) => sent.node === entry.nodeId && entry.sampledAtMs < sent.visibleFromMs,
  );
  const bytes = incoming.reduce((sum, { tree }) => sum + tree.rssBytes, 0);
  return {
    entry: { ...entry, freeMemoryBytes: entry.freeMemoryBytes - bytes },
    runnable: incoming.reduce((sum, { tree }) => sum + Math.max(tree.load, MIN_DEMAND), runnable),
  };
}
