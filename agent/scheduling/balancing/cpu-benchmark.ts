// How fast one CPU of this machine computes, relative to the standard node. Measured once for each kind of
// CPU and kept: a node must not seem slower because it was busy when its agent was started.
import { cpus } from 'node:os';
import { join } from 'node:path';
import { RecordStore } from '../../platform/daemon/record-store';
import type { Speed } from './scheduler-settings';

/**
 * What the standard node needs for one round of `compute`, in ms of CPU time: a core of an AMD EPYC server of
 * 2026, measured. Speed 1 by definition.
 */
export const REFERENCE_ROUND_MS = 12;
/** The best of so many rounds counts: whatever else ran only ever makes one slower. 15 take about 200 ms. */
const ROUNDS = 15;
const STEPS = 12_000_000;
const { imul } = Math; // looked up once: in a sandbox such as a test's each look-up costs more than the step
const PRECISION = 100; // two digits: what differs by less is noise

/** What was measured, and on what. */
interface SpeedRecord {
  readonly model: string;
  readonly speed: number;
}

/** The speed of this machine; measured when it has not been for this kind of CPU. */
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

// A kernel that counts CPU time by its ticks gives some rounds none and others too much: then all of them count.
function representativeRoundMs(times: readonly number[]): number {
  const fastest = Math.min(...times);
  return fastest > 0 ? fastest : times.reduce((sum, ms) => sum + ms, 0) / times.length;
}

/** The speed of a CPU that needs `ms` of its time for a round. */
export function speedFromRoundMs(ms: number): number {
  return Math.max(1, Math.round((PRECISION * REFERENCE_ROUND_MS) / ms)) / PRECISION;
}

function cpuModel(): string {
  return cpus()[0]?.model.trim() ?? 'an unknown CPU';
}

// Of this process's CPU time, not of the clock's: a busy machine is not a slow one. It goes on from the last
// result, so that no compiler leaves it out.
let lastResult = 1;
function measureRoundMs(): number {
  const before = process.cpuUsage();
  lastResult = compute(lastResult);
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000;
}

// Whole numbers, each from the one before, as most programs compute: no vectors, hardly any memory. Numerical
// Recipes' generator.
function compute(seed: number): number {
  let last = seed;
  for (let step = 0; step < STEPS; step += 1) last = (imul(last, 1_664_525) + 1_013_904_223) | 0;
  return last;
}
