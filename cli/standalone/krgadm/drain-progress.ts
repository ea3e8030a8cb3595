// Counts the processes of one or more concurrent drains, for the progress line of krgadm.
import type { DrainEvent__Output as DrainEvent } from '../../../proto';
import type { Progress } from '../../format/progress-line';

export class DrainProgress {
  /** The number of trees that each drain has found so far, by the requested node. */
  private readonly treeCounts = new Map<string, number>();
  private finishedCount = 0;

  /** @param action the start of the line, such as `draining n2` */
  constructor(private readonly action: string) {}

  /** Counts an event of the drain of `node`. */
  record(node: string, { treeCount, pid }: DrainEvent): void {
    if (treeCount > 0) this.treeCounts.set(node, treeCount);
    if (pid !== 0) this.finishedCount += 1;
  }

  readonly measure = (): Progress => {
    const { action, finishedCount } = this;
    const found = [...this.treeCounts.values()].reduce((sum, count) => sum + count, 0);
    const total = Math.max(found, finishedCount);
    if (total === 0) return { text: action };
    const noun = total === 1 ? 'process' : 'processes';
    return {
      text: `${action}: ${finishedCount} of ${total} ${noun} done, ${total - finishedCount} remaining`,
    };
  };
}
