// Measures the consecutive steps of a migration, for the timing report. A step starts when the previous step
// ends, unless the two steps are recorded as concurrent.
import type { Step } from '../../../proto';

/**
 * Returns the elapsed time of the steps before the step called `name`, or of all steps if no step has that
 * name.
 */
export function msBefore(name: string, steps: readonly Required<Step>[]): number {
  const at = steps.findIndex((step) => step.name === name);
  return countedMs(at < 0 ? steps : steps.slice(0, at));
}

function countedMs(steps: readonly Required<Step>[]): number {
  return steps.reduce((sum, step) => sum + Number(step.ms) - Number(step.overlapMs), 0);
}

/** Collects the steps of one migration on one node. The first step starts at construction. */
export class StepTimer {
  readonly steps: Required<Step>[] = [];
  private sinceMs: number;

  constructor(
    private readonly node: number,
    private readonly now: () => number = () => performance.now(),
  ) {
    this.sinceMs = now();
  }

  /**
   * Records a step that lasted from the end of the previous step until now. `node` is the node that performed
   * the step, by default this node.
   */
  end(name: string, node = this.node): void {
    const nowMs = this.now();
    this.steps.push({ name, node, ms: nowMs - this.sinceMs, overlapMs: 0 });
    this.sinceMs = nowMs;
  }

  /**
   * Appends steps that another node measured. The remaining time since the previous step, such as the network
   * round trip, is not attributed to any step.
   *
   * The other node may have started before the previous step ended: the target restores as soon as the images
   * arrive, while the source still awaits the acknowledgment. Time that does not fit after the previous step is
   * recorded as overlap, so that the steps never add up to more than the elapsed time.
   */
  addRemoteSteps(steps: readonly Required<Step>[]): void {
    const nowMs = this.now();
    let excessMs = Math.max(0, countedMs(steps) - (nowMs - this.sinceMs));
    for (const step of steps) {
      const earlyMs = Math.min(excessMs, countedMs([step]));
      this.steps.push({ ...step, overlapMs: Number(step.overlapMs) + earlyMs });
      excessMs -= earlyMs;
    }
    this.sinceMs = nowMs;
  }

  /**
   * Records two steps that started concurrently at the end of the previous step. The second step adds to the
   * total only the time by which it outlasted the first.
   */
  endConcurrent(
    first: { name: string; node: number; ms: number },
    second: { name: string; node: number; ms: number },
  ): void {
    this.steps.push({ ...first, overlapMs: 0 }, { ...second, overlapMs: Math.min(first.ms, second.ms) });
    this.sinceMs = this.now();
  }
}
