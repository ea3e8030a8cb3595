// Smooths each process's CPU usage from the scheduler's samples with an exponential moving average over a few
// seconds. Keeps state only for processes that are using CPU. The module does no I/O.
import type { Usage } from '../../../scheduler/load/samples';

const TIME_CONSTANT_MS = 3000;
// Weights the later samples more during a process's first seconds, because the first sample rarely covers a
// whole period of activity.
const WARM_UP_WEIGHT = 1.6;
const BUSY_CPUS = 0.05;
const IDLE_CPUS = 0.03; // Lower than `BUSY_CPUS`; this hysteresis prevents flapping.

interface Smoothed extends Usage {
  /**
   * The moving average of `runnable` without the warm-up weighting. The average starts at 0, and the
   * process counts as busy once the average has reached `BUSY_CPUS`.
   */
  readonly sustained: number;
  readonly ageMs: number;
  readonly isBusy: boolean;
}

const INITIAL: Smoothed = { cpus: 0, runnable: 0, sustained: 0, ageMs: 0, isBusy: false };

export class SmoothedUsage {
  private smoothed = new Map<number, Smoothed>();
  private lastMs = 0;
  /** The number of samples recorded so far. */
  sampleCount = 0;

  /**
   * Records the usage since the previous call, keyed by PID in the agent's namespace. `nowMs` is a monotonic
   * time.
   */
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

  /** Returns the busy processes with their smoothed usage. */
  busy(): [hostPid: number, usage: Usage][] {
    return [...this.smoothed].filter(([, { isBusy }]) => isBusy);
  }

  /** Returns the smoothed usage, or undefined if the process does not count as busy. */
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
