// Measures the steps of a move, one after another: each ends where the next begins, so that together they are
// the whole.
import type { Step } from '../../../proto';

/** How long the steps took that came before the one of this name; all of them when there is none. */
export function msBefore(name: string, steps: readonly Required<Step>[]): number {
  const at = steps.findIndex((step) => step.name === name);
  return steps
    .slice(0, at < 0 ? steps.length : at)
    .reduce((sum, step) => sum + Number(step.ms) - Number(step.overlapMs), 0);
}

export class StepTimer {
  readonly steps: Required<Step>[] = [];
  private sinceMs: number;

  constructor(
    private readonly node: number,
    private readonly now: () => number = () => performance.now(),
  ) {
    this.sinceMs = now();
  }

  /** The step that ends now began when the one before it ended. `node`: who took it, this one by default. */
  end(name: string, node = this.node): void {
    const nowMs = this.now();
    this.steps.push({ name, node, ms: nowMs - this.sinceMs, overlapMs: 0 });
    this.sinceMs = nowMs;
  }

  /**
   * What another node measured itself; what else passed meanwhile, the way there and back, belongs to no
   * step.
   */
  addRemoteSteps(steps: readonly Required<Step>[]): void {
    this.steps.push(...steps);
    this.sinceMs = this.now();
  }

  /**
   * Two steps that began together when the one before them ended, with their milliseconds: the second is
   * counted where it takes longer.
   */
  endConcurrent(
    first: { name: string; node: number; ms: number },
    second: { name: string; node: number; ms: number },
  ): void {
    this.steps.push({ ...first, overlapMs: 0 }, { ...second, overlapMs: Math.min(first.ms, second.ms) });
    this.sinceMs = this.now();
  }
}
