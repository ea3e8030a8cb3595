// Simulates small clusters under many kinds of random fault at the same time. The simulator's invariant
// checkers are always on, and a violation fails the test by throwing.
import type { Chaos } from './engine/api';
import { ln } from './engine/exact-math';
import { simulate } from './engine/simulate';
import type { Arrival, Workload } from './workloads/workload';

const SECONDS = 150;
const CHAOS_END_MS = 80_000;
const CHAOS: Chaos = {
  crashesPerMinute: 2,
  agentCrashesPerMinute: 6,
  stallsPerMinute: 6,
  partitionsPerMinute: 3,
  clogsPerMinute: 3,
  clockJumpsPerMinute: 1,
  migrationFailureRate: 0.03,
  deathsPerEffect: 0.003,
  untilMs: CHAOS_END_MS,
};

/**
 * A workload that keeps many migrations and remote launches in flight: processes start mostly on the
 * lowest-numbered nodes, and 30% of them start through krgrun, so that the scheduler places them.
 */
const skewedWorkload: Workload = function* (nodes, rng) {
  const meanIntervalMs = (1000 * 5.7) / (0.8 * nodes.length);
  for (let atMs = 0; atMs < CHAOS_END_MS; atMs -= meanIntervalMs * ln(1 - rng())) {
    const arrival: Arrival = {
      atMs,
      node: 1 + Math.floor(rng() * rng() * nodes.length),
      cpuSeconds: 1 / (1 - rng() * 0.997),
      rssBytes: 1 << 25,
      threads: 1,
      migratable: true,
    };
    yield rng() < 0.3 ? { ...arrival, placed: true } : arrival;
  }
};

const run = (seed: number, nodes: number): ReturnType<typeof simulate> =>
  simulate({
    nodes,
    seed,
    seconds: SECONDS,
    workload: skewedWorkload,
    chaos: CHAOS,
    network: { loss: 0.02, duplication: 0.02, reorder: 0.05 },
    replay: `chaos.test.ts with seed ${seed} and ${nodes} nodes`,
  });

test.each([3, 5, 9])(
  '%i nodes: never runs two copies, loses a process only through a node failure, and leaves nothing frozen',
  async (nodes) => {
    const totals = { moves: 0, failed: 0, crashes: 0, lost: 0, frozen: 0, balanced: true };
    for (let seed = 1; seed <= 12; seed += 1) {
      const { counters, unfinished } = await run(seed, nodes);
      totals.moves += counters.migrations;
      totals.failed += counters.failedMigrations;
      totals.crashes += counters.crashes;
      totals.lost += counters.lost;
      totals.frozen += counters.frozenAtEnd;
      totals.balanced &&= counters.started === counters.ended + counters.lost + unfinished;
    }
    expect(totals.balanced).toBe(true);
    expect(totals.frozen).toBe(0);
    // Check that the runs really included migrations, failures and losses.
    expect(totals.moves).toBeGreaterThan(20);
    expect(totals.failed).toBeGreaterThan(3);
    expect(totals.crashes).toBeGreaterThan(50);
    expect(totals.lost).toBeGreaterThan(10);
  },
);
