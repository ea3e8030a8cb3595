// The results of the migrations that this node coordinates as home node: the result type, the journal line,
// and the Prometheus metrics. The metrics count from the agent's start.
import type { Result, Step } from '../../../proto';
import { Histogram, type Metric } from '../../platform/daemon/prometheus-text';

/** Histogram buckets, from imperceptible to obvious delays. */
const BUCKET_BOUNDS_S = [0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 30];

/** Counts migrations by result, and collects histograms of their duration and downtime. */
export class MigrationMetrics {
  private readonly results = new Map<string, number>();
  private readonly totalS = new Histogram(BUCKET_BOUNDS_S);
  private readonly downtimeS = new Histogram(BUCKET_BOUNDS_S);

  /** Records a finished migration. Ignores a request for a process that was already on the target. */
  record(outcome: Result<MigrationResult>): void {
    if (outcome.ok && outcome.value.totalMs === 0) return;
    const result = outcome.ok ? 'moved' : outcome.error.kind;
    this.results.set(result, (this.results.get(result) ?? 0) + 1);
    if (!outcome.ok) return;
    this.totalS.observe(outcome.value.totalMs / 1000);
    this.downtimeS.observe(outcome.value.downtimeMs / 1000);
  }

  get metrics(): Metric[] {
    // Export the success series from the start, so that alerts can use the series.
    const results = new Map([['moved', 0], ...this.results]);
    return [
      {
        name: 'krg_migrations_total',
        help: 'Migrations of processes whose home is this node, by result: moved, or the kind of the refusal.',
        type: 'counter',
        samples: [...results].map(([result, value]) => ({ labels: { result }, value })),
      },
      {
        name: 'krg_migration_seconds',
        help: 'Duration of successful migrations, from request to reply.',
        type: 'histogram',
        samples: this.totalS.samples,
      },
      {
        name: 'krg_downtime_seconds',
        help: 'Downtime of successful migrations.',
        type: 'histogram',
        samples: this.downtimeS.samples,
      },
    ];
  }
}

/** A successful migration: the node that now runs the tree, and the timings. */
export interface MigrationResult {
  readonly node: number;
  readonly downtimeMs: number;
  readonly totalMs: number;
  /** A warning if the migration is committed but a later step is still unconfirmed; otherwise empty. */
  readonly note: string;
  /** The breakdown of `totalMs`. */
  readonly steps: Required<Step>[];
  /**
   * The memory transfer mode and the reason for choosing that mode. Both are empty if the tree was already on
   * the target.
   */
  readonly mode: string;
  readonly modeReason: string;
}

/** Returns the result for a process that is already on the requested node. */
export function alreadyThereResult(node: number): MigrationResult {
  return { node, downtimeMs: 0, totalMs: 0, note: '', steps: [], mode: '', modeReason: '' };
}

/** Formats the journal entry for a successful migration. */
export function formatJournalLine(
  subject: string,
  target: string,
  reason: string,
  { downtimeMs, mode, modeReason, note }: MigrationResult,
): string {
  return `${subject} migrated to ${target} (${reason}), frozen for ${downtimeMs.toFixed(0)} ms; ${mode}: ${modeReason}${note === '' ? '' : `; ${note}`}`;
}
