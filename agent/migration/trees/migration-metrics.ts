// What the moves of this node's own programs came to since the agent started, for who watches it.
import type { Result, Step } from '../../../proto';
import { Histogram, type Metric } from '../../platform/daemon/prometheus-text';

/** In seconds: from what nobody notices to what everybody does. */
const BUCKET_BOUNDS_S = [0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 30];

export class MigrationMetrics {
  private readonly results = new Map<string, number>();
  private readonly totalS = new Histogram(BUCKET_BOUNDS_S);
  private readonly downtimeS = new Histogram(BUCKET_BOUNDS_S);

  /** A move that this node coordinated has ended; one of a process that was there already counts as none. */
  record(outcome: Result<MigrationResult>): void {
    if (outcome.ok && outcome.value.totalMs === 0) return;
    const result = outcome.ok ? 'moved' : outcome.error.kind;
    this.results.set(result, (this.results.get(result) ?? 0) + 1);
    if (!outcome.ok) return;
    this.totalS.observe(outcome.value.totalMs / 1000);
    this.downtimeS.observe(outcome.value.downtimeMs / 1000);
  }

  get metrics(): Metric[] {
    // a series that is there from the beginning can be alerted on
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

/** A move that was made: where the unit runs, and for how long nothing of it ran. */
export interface MigrationResult {
  readonly node: number;
  readonly downtimeMs: number;
  readonly totalMs: number;
  /** It is committed, but something has not been heard of yet. */
  readonly note: string;
  /** Where totalMs went. */
  readonly steps: Required<Step>[];
  /** How its memory went, and why so; empty when it was there already. */
  readonly mode: string;
  readonly modeReason: string;
}

/** A process that is where it shall be. */
export function alreadyThereResult(node: number): MigrationResult {
  return { node, downtimeMs: 0, totalMs: 0, note: '', steps: [], mode: '', modeReason: '' };
}

/** The journal's line about a move that was made. */
export function formatJournalLine(
  subject: string,
  target: string,
  reason: string,
  { downtimeMs, mode, modeReason, note }: MigrationResult,
): string {
  return `${subject} migrated to ${target} (${reason}), frozen for ${downtimeMs.toFixed(0)} ms; ${mode}: ${modeReason}${note === '' ? '' : `; ${note}`}`;
}
