// One run of a steady workload under one policy, beside the oracle on the very same births, as figures.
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
  /** Through krgrun, so that births are placed. */
  readonly placed: boolean;
  /**
   * Births from `warmUpSeconds` to `countSeconds` count; the workload must go on for some time after that.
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
 * A move is thrashing when the process had come less than 10 s before, ping-pong when it goes back within 30
 * s.
 */
const THRASH_MS = 10_000;
const PING_PONG_MS = 30_000;

export function runSteadyWorkload(run: SteadyRunOptions): Measurements {
  const arrivals: Arrival[] = [];
  const result = simulate({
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

// A hundred and one of them, in s: enough for a curve.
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

/** What it took: messages, questions, and how old the news was that decisions were made by. */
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
