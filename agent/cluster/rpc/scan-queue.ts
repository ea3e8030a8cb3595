// Runs a restricted caller's scans of all processes one at a time, each when the caller's budget (peer-budget.ts)
// has recovered. The budget alone admits a whole burst of calls before the first call has been charged.
import type { PeerBudget } from './peer-budget';

/** Starts a scan, and calls `finish` when the scan has ended. Must not throw. */
type Scan = (finish: () => void) => void;

export class ScanQueue {
  private readonly waiting = new Set<Scan>();
  private isBusy = false;

  constructor(private readonly budget: Pick<PeerBudget, 'delayMs'>) {}

  /** Returns a function that removes the scan from the queue, unless the scan has started. */
  add(scan: Scan): () => void {
    this.waiting.add(scan);
    if (!this.isBusy) this.startNext();
    return () => void this.waiting.delete(scan);
  }

  private startNext(): void {
    const [scan] = this.waiting;
    this.isBusy = scan !== undefined;
    if (scan === undefined) return;
    const delayMs = this.budget.delayMs();
    if (delayMs > 0) return void setTimeout(() => this.startNext(), Math.ceil(delayMs)).unref();
    this.waiting.delete(scan);
    scan(() => setImmediate(() => this.startNext()));
  }
}

const queues = new WeakMap<PeerBudget, Map<string, ScanQueue>>();

/** Returns a caller's queue for one method, so that a slow listing does not delay the caller's other scans. */
export function scanQueueOf(budget: PeerBudget, method: string): ScanQueue {
  const byMethod = queues.get(budget) ?? new Map<string, ScanQueue>();
  const queue = byMethod.get(method) ?? new ScanQueue(budget);
  queues.set(budget, byMethod.set(method, queue));
  return queue;
}
