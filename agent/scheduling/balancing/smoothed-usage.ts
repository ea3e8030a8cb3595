// What each process of this node computes, smoothed over some seconds, from the scheduler's samples. Only of
// those that compute anything is something kept. Pure.
import type { Usage } from '../../../scheduler/load/samples';

const TIME_CONSTANT_MS = 3000;
const WARM_UP_WEIGHT = 1.6; // of a program's first seconds the later count more: it rarely begins with a whole one
const BUSY_CPUS = 0.05;
const IDLE_CPUS = 0.03; // less than it takes to be busy, so that nobody comes and goes

interface Smoothed extends Usage {
  /** The same, but begun at 0: one short burst is nothing to speak of. */
  readonly sustained: number;
  readonly ageMs: number;
  readonly isBusy: boolean;
}

const INITIAL: Smoothed = { cpus: 0, runnable: 0, sustained: 0, ageMs: 0, isBusy: false };

export class SmoothedUsage {
  private smoothed = new Map<number, Smoothed>();
  private lastMs = 0;
  /** How many samples were taken. */
  sampleCount = 0;

  /** Takes in what was used since the last call, by PIDs in the agent's namespace; `nowMs` is monotonic. */
  record(usage: ReadonlyMap<number, Usage>, nowMs: number): void {
    const smoothed = new Map<number, Smoothed>();
    for (const [outerPid, current] of usage) {
      const before = this.smoothed.get(outerPid);
      const next =
        before === undefined && current.runnable < IDLE_CPUS
          ? undefined
          : smooth(before ?? INITIAL, current, nowMs - this.lastMs);
      if (next !== undefined && next.runnable >= IDLE_CPUS) smoothed.set(outerPid, next);
    }
    this.smoothed = smoothed;
    this.lastMs = nowMs;
    this.sampleCount += 1;
  }

  /** Those that compute. */
  busy(): [hostPid: number, usage: Usage][] {
    return [...this.smoothed].filter(([, { isBusy }]) => isBusy);
  }

  /** Undefined: it does next to nothing. */
  get(outerPid: number): Usage | undefined {
    const found = this.smoothed.get(outerPid);
    return found?.isBusy === true ? found : undefined;
  }
}

function smooth(before: Smoothed, current: Usage, periodMs: number): Smoothed {
  const ageMs = before.ageMs + periodMs;
  const decayWeight = 1 - Math.exp(-periodMs / TIME_CONSTANT_MS);
  const weight = Math.min(1, Math.max(decayWeight, (WARM_UP_WEIGHT * periodMs) / ageMs));
  const sustained = before.sustained + decayWeight * (current.runnable - before.sustained);
  return {
    cpus: before.cpus + weight * (current.cpus - before.cpus),
    runnable: before.runnable + weight * (current.runnable - before.runnable),
    sustained,
    ageMs,
    isBusy: before.isBusy || sustained >= BUSY_CPUS,
  };
}
