// Decides whether a node takes its next load sample after the short interval, or only after a second. Each slow
// sample delays the reaction to a burst of new processes by most of a second. See docs/design/scheduler.md.

/** The first samples of a burst inspect every new process, and say nothing about the lasting cost. */
const MAX_EXPENSIVE_SAMPLES = 4;

export interface SamplingPace {
  /** The number of consecutive samples that have exceeded the CPU budget. */
  readonly expensiveSamples: number;
  /** Whether the last sample has found more new, runnable processes than the node has CPUs. */
  readonly hasBurst: boolean;
}

export const INITIAL_PACE: SamplingPace = { expensiveSamples: 0, hasBurst: false };

/** @param sample `unmeasured` counts the runnable processes that the sample has seen for the first time */
export function paceAfter(
  { expensiveSamples }: SamplingPace,
  sample: { readonly isExpensive: boolean; readonly unmeasured: number; readonly cpus: number },
): SamplingPace {
  return {
    expensiveSamples: sample.isExpensive ? expensiveSamples + 1 : 0,
    hasBurst: sample.unmeasured > sample.cpus,
  };
}

/** @param isClusterIdle the result of `isClusterIdle`, which knows only the measured load */
export function samplesQuickly(
  { expensiveSamples, hasBurst }: SamplingPace,
  isClusterIdle: boolean,
): boolean {
  return (hasBurst || !isClusterIdle) && expensiveSamples <= MAX_EXPENSIVE_SAMPLES;
}
