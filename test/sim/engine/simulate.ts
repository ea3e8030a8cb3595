// Entry point of the discrete-event cluster simulator, used by tests, benchmarks and `npm run sim`. api.ts
// documents the options and the result.
import type { Result, SimulationOptions } from './api';
import { Engine } from './engine';

/**
 * Runs a simulation to completion.
 *
 * @throws {SimulationError} as soon as an invariant is violated
 */
export async function simulate(options: SimulationOptions): Promise<Result> {
  const startedMs = performance.now();
  const engine = new Engine(options);
  await engine.run();
  const { world, processes, migrations, invariants } = engine;
  world.counters.messagesLost = world.network.lost;
  return {
    seed: options.seed,
    nodes: world.size,
    seconds: world.nowUs / 1e6,
    hash: world.hash.digest(),
    wallMs: performance.now() - startedMs,
    counters: world.counters,
    ended: processes.ended,
    unfinished: world.processes.size,
    migrations: migrations.records,
    reportAgesMs: invariants.reportAgesMs,
    detections: invariants.detections.list(),
    makespanSeconds: processes.lastEndUs / 1e6,
    boundSeconds: boundSeconds(engine),
  };
}

function boundSeconds({ world, processes }: Engine): number {
  let total = 0;
  let fastest = 0;
  for (let node = 1; node <= world.size; node += 1) {
    const { cpus, speed } = world.machine(node);
    total += cpus * speed;
    fastest = Math.max(fastest, speed);
  }
  return Math.max(processes.totalWork / total, processes.longestSeconds / fastest);
}
