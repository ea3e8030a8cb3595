// Measures the speed of one CPU of this machine relative to a reference CPU, so that the scheduler can
// compare nodes. The result is stored per CPU model, so that a node does not appear slower merely because the
// machine was busy when the agent started.
import { cpus } from 'node:os';
import { join } from 'node:path';
import { RecordStore } from '../../platform/daemon/record-store';
import type { Speed } from './scheduler-settings';

/**
 * The measured CPU time of one round of `compute` on the reference CPU, a core of a 2026 AMD EPYC server.
 * This time defines speed 1.
 */
export const REFERENCE_ROUND_MS = 12;
/** The fastest round counts, because interference can only slow a round down. 15 rounds take about 200 ms. */
const ROUNDS = 15;
const STEPS = 12_000_000;
// Cached, because in a VM context such as Jest's, each global lookup costs more than one loop step.
const { imul } = Math;
const PRECISION = 100; // two decimals; smaller differences are noise

/** A stored benchmark result and the CPU model to which the result applies. */
interface SpeedRecord {
  readonly model: string;
  readonly speed: number;
}

/** Returns this machine's speed. Runs the benchmark only if no result is stored for this CPU model. */
export function calibrate(
  stateDirectory: string,
  model = cpuModel(),
  measure: () => number = measureRoundMs,
): Speed {
  const recordStore = new RecordStore<SpeedRecord>(join(stateDirectory, 'speed'), 'agent');
  const stored = recordStore.readAll()[0];
  const reason = `measured on ${model}`;
  if (stored?.model === model && stored.speed > 0) return { speed: stored.speed, reason };
  const ms = representativeRoundMs(Array.from({ length: ROUNDS }, measure));
  if (ms === 0) return { speed: 1, reason: `${model} could not be measured` };
  const speed = speedFromRoundMs(ms);
  recordStore.write(1, { model, speed });
  return { speed, reason };
}

// Returns the fastest round. A kernel with tick-based CPU accounting charges some rounds zero and others too
// much, so the mean is used if any round measures zero.
function representativeRoundMs(times: readonly number[]): number {
  const fastest = Math.min(...times);
  return fastest > 0 ? fastest : times.reduce((sum, ms) => sum + ms, 0) / times.length;
}

/** Converts the CPU time of one round to a relative speed, which is at least 0.01. */
export function speedFromRoundMs(ms: number): number {
  return Math.max(1, Math.round((PRECISION * REFERENCE_ROUND_MS) / ms)) / PRECISION;
}

function cpuModel(): string {
  return cpus()[0]?.model.trim() ?? 'an unknown CPU';
}

// Each round is seeded with the previous result, so that the JIT compiler cannot eliminate the loop.
let lastResult = 1;
/** Measures CPU time instead of wall time, so that a busy machine does not appear slow. */
function measureRoundMs(): number {
  const before = process.cpuUsage();
  lastResult = compute(lastResult);
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000;
}

// A chain of dependent integer operations, which resembles most programs: no SIMD and almost no memory
// access. The constants are the linear congruential generator from Numerical Recipes.
function compute(seed: number): number {
  let last = seed;
  for (let step = 0; step < STEPS; step += 1) last = (imul(last, 1_664_525) + 1_013_904_223) | 0;
  return last;
}
