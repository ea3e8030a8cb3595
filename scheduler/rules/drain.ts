// The pure state machine for draining a node (`krgadm nodes expel`), separate from the scheduler's main state
// machine. It decides which process tree migrates next and to which node. agent/scheduling/drain/drain.ts
// executes the migrations on the node being drained.
import { mayRunOn } from '../../proto/node-sets';
import type { PolicyConfig } from '../config/config';
import type { DrainCandidate } from './drain-order';
import type { Rng } from '../load-exchange/gossip-peers';
import type { LoadEntry } from '../load-exchange/types';
import {
  bestOffer,
  findTargets,
  isAliveAndFresh,
  reportedUpper,
  type Target,
  type TargetInput,
} from '../policies/targets';
import { isBackingOff } from '../state/backoff';

/** A tree that is migrating, or that arrived too recently to show in its new node's load report. */
interface InFlightTree {
  readonly tree: DrainCandidate;
  readonly node: number;
  /**
   * Load reports sampled at or after this time include the tree. Infinity while the migration is in progress.
   */
  readonly visibleFromMs: number;
}

/** A migration that was refused for a temporary reason, and that is not tried again before `untilMs`. */
interface DeferredMigration {
  readonly pid: number;
  readonly node: number;
  readonly untilMs: number;
}

export interface DrainState {
  readonly waiting: readonly DrainCandidate[];
  readonly inFlight: readonly InFlightTree[];
  /** The nodes that have refused each tree, by the tree's PID. */
  readonly refused: ReadonlyMap<number, readonly number[]>;
  readonly deferred: readonly DeferredMigration[];
  /** The latest reason why a tree could not migrate, by the tree's PID. */
  readonly stuck: ReadonlyMap<number, string>;
  /** True if no further migration may start. */
  readonly stopped: boolean;
}

/** A migration that the caller must start. */
export interface DrainMigration {
  readonly tree: DrainCandidate;
  readonly node: number;
}

/**
 * Concurrent migrations per CPU. A migration spends most of its time waiting for messages, the kernel and the
 * other node.
 */
const MIGRATIONS_PER_CPU = 4;
const MAX_MIGRATIONS = 16;
/** Maximum number of nodes to try for one tree. The cause of a refusal usually applies to every target. */
const MAX_TARGETS_PER_TREE = 3;
/**
 * Load assumed for a sleeping tree, in runnable threads, so that sleeping trees spread over equally loaded
 * nodes.
 */
const MIN_DEMAND = 0.1;
const RETRY_DELAY_MS = 1000;
const NO_TARGET_MESSAGE = 'no other node is accepting processes';

export const INITIAL_DRAIN_STATE: DrainState = {
  waiting: [],
  inFlight: [],
  refused: new Map(),
  deferred: [],
  stuck: new Map(),
  stopped: false,
};

/** Returns how many migrations a drain may run concurrently on a node with this many CPUs. */
export function maxConcurrentMigrations(cpus: number): number {
  return Math.max(MIGRATIONS_PER_CPU, Math.min(MAX_MIGRATIONS, Math.floor(cpus * MIGRATIONS_PER_CPU)));
}

/** Replaces the queue of trees to migrate. The trees are started in the given order. */
export function withTrees(state: DrainState, trees: readonly DrainCandidate[]): DrainState {
  return { ...state, waiting: trees };
}

/** Stops the drain. No new migration starts, and migrations in progress run to their end. */
export function stopped(state: DrainState): DrainState {
  return { ...state, waiting: [], stopped: true };
}

/** Returns the number of migrations in progress. */
export function activeMigrationCount(state: DrainState): number {
  return state.inFlight.filter((sent) => sent.visibleFromMs === Infinity).length;
}

/**
 * Chooses targets for waiting trees until `maxConcurrent` migrations are in progress, and returns the
 * migrations to start. A tree without a possible target is marked as stuck.
 *
 * @param keepsWaiting returns whether a tree without a target stays in the queue for a later call
 */
export function startDrainMigrations(
  state: DrainState,
  view: TargetInput,
  maxConcurrent: number,
  now: number,
  config: PolicyConfig,
  rng: Rng,
  keepsWaiting: (tree: DrainCandidate) => boolean = () => false,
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
        waiting: keepsWaiting(tree) ? next.waiting : waiting,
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
 * Records the result of a migration. A refused tree returns to the front of the queue, unless
 * `MAX_TARGETS_PER_TREE` nodes have refused it or the drain has stopped.
 *
 * @param refusal the error message if the tree is still on this node, or undefined on success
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
    return {
      ...state,
      inFlight: [...others, { tree, node, visibleFromMs: now + config.settleMs }],
      stuck: new Map([...state.stuck].filter(([pid]) => pid !== tree.pid)),
    };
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

/**
 * Records that a tree was not at a safe point, which is no fault of the target. The tree goes to the end of the
 * queue, unless the drain has stopped or `hasTime` is false.
 *
 * @param refusal the message to report if the tree stays
 */
export function postponeDrainMigration(
  state: DrainState,
  { tree }: DrainMigration,
  refusal: string,
  hasTime: boolean,
): DrainState {
  return {
    ...state,
    inFlight: state.inFlight.filter((sent) => sent.tree.pid !== tree.pid),
    waiting: hasTime && !state.stopped ? [...state.waiting, tree] : state.waiting,
    stuck: new Map(state.stuck).set(tree.pid, refusal),
  };
}

/**
 * Records a temporary refusal, such as that of an unreachable node. The tree goes to the end of the queue,
 * and may try other nodes immediately and the same node after `RETRY_DELAY_MS`.
 */
export function deferDrainMigration(
  state: DrainState,
  migration: DrainMigration,
  refusal: string,
  now: number,
): DrainState {
  const deferral = { pid: migration.tree.pid, node: migration.node, untilMs: now + RETRY_DELAY_MS };
  return {
    ...postponeDrainMigration(state, migration, refusal, true),
    deferred: [...state.deferred.filter(({ untilMs }) => untilMs > now), deferral],
  };
}

/**
 * Returns whether a tree that has no target now may have one soon, because one of `nodes` is only temporarily
 * unavailable: unreachable, draining, or in a backoff. After a lasting refusal, only the tree's home node is
 * worth waiting for. Otherwise one node that is switched off would delay every tree that cannot migrate.
 */
export function mayGetTarget(
  state: DrainState,
  tree: DrainCandidate,
  nodes: readonly number[],
  view: TargetInput,
  now: number,
  config: PolicyConfig,
): boolean {
  const refused = state.refused.get(tree.pid) ?? [];
  const isTemporarilyUnavailable = (node: number): boolean => {
    const entry = view.loadTable.get(node);
    return (
      entry === undefined ||
      !isAliveAndFresh(entry, view, now, config) ||
      entry.admission === 'draining' ||
      isBackingOff(view.nodeBackoffs, node, now) ||
      isDeferred(state, tree, node, now)
    );
  };
  return nodes
    .filter((node) => refused.length === 0 || (node === tree.home && !refused.includes(node)))
    .some((node) => mayRunOn(tree.nodes, node) && isTemporarilyUnavailable(node));
}

function isDeferred({ deferred }: DrainState, tree: DrainCandidate, target: number, now: number): boolean {
  return deferred.some(({ pid, node, untilMs }) => pid === tree.pid && node === target && untilMs > now);
}

// A guest returns to its home node if possible. Every other tree goes to the least loaded node that can
// accept it.
function chooseDestination(
  state: DrainState,
  tree: DrainCandidate,
  view: TargetInput,
  now: number,
  config: PolicyConfig,
  rng: Rng,
): number | undefined {
  const refused = state.refused.get(tree.pid) ?? [];
  // A node that accepts no guests still accepts its own processes, unless that node is draining too.
  const isOpen = ({ admission, nodeId }: LoadEntry): boolean =>
    admission === 'open' || (tree.isGuest && nodeId === tree.home && admission !== 'draining');
  const targets = findTargets(view, now, config, reportedUpper, isOpen)
    .map((target) => withInFlightLoad(target, state.inFlight))
    .filter(({ entry }) => !refused.includes(entry.nodeId) && !isDeferred(state, tree, entry.nodeId, now));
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

// Adjusts a target's load and free memory for the trees that were sent there and that its report does not
// show yet.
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
