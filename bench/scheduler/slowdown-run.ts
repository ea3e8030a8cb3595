// Simulates a steady stream of process arrivals under one scheduling policy, and computes the metrics of the
// run. The main metric is slowdown: a process's elapsed time divided by its CPU time. The reference is the
// oracle, an ideal scheduler that is given exactly the same arrivals.
import type { PolicyConfig, PolicyName } from '../../scheduler/config/config';
import type { ExitRecord, Fault, MigrationModel, MigrationRecord, Result } from '../../test/sim/engine/api';
import { simulate } from '../../test/sim/engine/simulate';
import { oracle } from '../../test/sim/workloads/oracle';
import { placed, type Arrival, type NodeShape, type Workload } from '../../test/sim/workloads/workload';
import type { Measurements } from './cell';
import { meanOf, percentile } from './statistics';

export interface SteadyRunOptions {
  readonly nodes: readonly NodeShape[];
  readonly seed: number;
  readonly workload: Workload;
  readonly policy: PolicyName;
  readonly policyConfig?: Partial<PolicyConfig>;
  /** Whether processes start through krgrun, so that the scheduler chooses their initial node. */
  readonly placed: boolean;
  /**
   * Only processes that start between `warmUpSeconds` and `countSeconds` are measured. The workload must
   * continue for some time after `countSeconds`.
   */
  readonly warmUpSeconds: number;
  readonly countSeconds: number;
  readonly seconds: number;
  readonly loss?: number;
  readonly gossipEveryMs?: number;
  readonly sampleEveryMs?: number;
  readonly migration?: MigrationModel;
  readonly faults?: readonly Fault[];
}

/**
 * A migration counts as thrashing if the process arrived less than 10 s earlier, and as ping-pong if the
 * process returns to its previous node within 30 s.
 */
const THRASH_MS = 10_000;
const PING_PONG_MS = 30_000;

/** Runs one simulation, and returns slowdown, migration and overhead metrics. */
export async function runSteadyWorkload(run: SteadyRunOptions): Promise<Measurements> {
  const arrivals: Arrival[] = [];
  const result = await simulate({
    nodes: run.nodes,
    seed: run.seed,
    seconds: run.seconds,
    untilDone: true,
    policy: run.policy,
    policyConfig: run.policyConfig,
    workload: recordArrivals(run.placed ? placed(run.workload) : run.workload, arrivals),
    network: { loss: run.loss ?? 0.01 },
    gossipEveryMs: run.gossipEveryMs,
    sampleEveryMs: run.sampleEveryMs,
    migration: run.migration,
    faults: run.faults,
  });
  const isInWindow = (startedMs: number): boolean =>
    startedMs >= 1000 * run.warmUpSeconds && startedMs < 1000 * run.countSeconds;
  const oracleSlowdowns = oracle(run.nodes, arrivals)
    .completions.filter(({ startedMs }) => isInWindow(startedMs))
    .map(({ slowdown }) => slowdown);
  const ended = result.ended.filter(({ startedMs }) => isInWindow(startedMs));
  const slowdowns = ended.map(
    ({ startedMs, endedMs, cpuSeconds }) => (endedMs - startedMs) / (1000 * cpuSeconds),
  );
  return {
    figures: {
      mean: meanOf(slowdowns),
      p99: percentile(slowdowns, 0.99),
      oracleMean: meanOf(oracleSlowdowns),
      oracleP99: percentile(oracleSlowdowns, 0.99),
      counted: ended.length,
      missing: oracleSlowdowns.length - ended.length,
      ...migrationMetrics(result.migrations, ended),
      ...costMetrics(result),
    },
    samples: { ages: ageQuantiles(result.reportAgesMs) },
  };
}

// Reduces the ages of the load reports that the scheduler's decisions used to 101 quantiles in seconds, which
// is enough to plot the distribution.
function ageQuantiles(agesMs: readonly number[]): number[] {
  const sorted = Float64Array.from(agesMs).sort();
  return sorted.length === 0
    ? []
    : Array.from(
        { length: 101 },
        (_, index) => (sorted[Math.floor((index * (sorted.length - 1)) / 100)] ?? NaN) / 1000,
      );
}

function recordArrivals(workload: Workload, arrivals: Arrival[]): Workload {
  return function* (nodes, rng) {
    for (const arrival of workload(nodes, rng)) {
      arrivals.push(arrival);
      yield arrival;
    }
  };
}

function migrationMetrics(
  moves: readonly MigrationRecord[],
  ended: readonly ExitRecord[],
): Record<string, number> {
  const moved = moves.filter(({ outcome }) => outcome === 'moved');
  const share = (subset: readonly MigrationRecord[]): number =>
    moved.length === 0 ? 0 : subset.length / moved.length;
  return {
    movesMean: meanOf(ended.map((record) => record.migrations)),
    movesMax: Math.max(0, ...ended.map((record) => record.migrations)),
    moved: moved.length,
    thrash: share(moved.filter(({ residencyMs }) => residencyMs < THRASH_MS)),
    pingPong: share(moved.filter(({ isReturn, residencyMs }) => isReturn && residencyMs < PING_PONG_MS)),
    frozenShare:
      ended.reduce((sum, record) => sum + record.downtimeMs, 0) /
      ended.reduce((sum, { cpuSeconds }) => sum + 1000 * cpuSeconds, 0),
  };
}

/**
 * Returns the overhead metrics of a run, including gossip traffic, reservation and work-stealing requests,
 * and the age of the load reports that decisions used.
 */
export function costMetrics({
  counters,
  reportAgesMs,
  nodes,
  seconds,
  unfinished,
  wallMs,
}: Result): Record<string, number> {
  return {
    ageP50: percentile(reportAgesMs, 0.5) / 1000,
    ageP99: percentile(reportAgesMs, 0.99) / 1000,
    bytes: counters.bytes / nodes / seconds,
    denied: counters.reserves === 0 ? NaN : counters.denied / counters.reserves,
    reserves: counters.reserves / nodes / seconds,
    steals: counters.steals / nodes / seconds,
    events: counters.events,
    falseDeaths: counters.falseDeaths,
    falseSuspicions: counters.falseSuspicions,
    nodeHours: (nodes * seconds) / 3600,
    failedMoves: counters.failedMigrations,
    lost: counters.lost,
    board: counters.maxTableSize,
    streams: counters.maxStreams,
    unfinished,
    wallPerVirtual: wallMs / 1000 / seconds,
  };
}
