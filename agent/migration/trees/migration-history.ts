// Measurements from earlier migrations, which guide later decisions: the bandwidth to each peer, the fixed
// cost of a migration, memory dirty rates, and cooldowns. The data is kept only in memory, because the next
// migration measures again.
import {
  updateBandwidth,
  DEFAULT_BYTES_PER_S,
  DEFAULT_FIXED_COST_MS,
  updateFixedCostMs,
} from '../../../scheduler/load/migration-cost';
import type { NodeProcess } from '../../platform/linux/process-table';

/** Estimates the bandwidth to each peer and the fixed cost of a migration. */
export class Bandwidth {
  private readonly means = new Map<number, number>();
  /** The total of all completed transfers. */
  sentBytes = 0;
  /** The estimated downtime of a migration from this node, apart from the memory transfer. */
  fixedMigrationCostMs = DEFAULT_FIXED_COST_MS;

  /** Records a completed transfer to a node. Small transfers do not change the bandwidth estimate. */
  record(node: number, bytes: number, ms: number): void {
    this.sentBytes += bytes;
    const mean = updateBandwidth(this.means.get(node), bytes, ms);
    if (mean !== undefined) this.means.set(node, mean);
  }

  /** Returns the expected bandwidth to a node, in bytes per second. */
  estimateFor(node: number): number {
    return this.means.get(node) ?? DEFAULT_BYTES_PER_S;
  }

  /** The expected bandwidth to a node that is not chosen yet, in bytes per second. */
  get average(): number {
    const means = [...this.means.values()];
    return means.length === 0
      ? DEFAULT_BYTES_PER_S
      : means.reduce((sum, mean) => sum + mean, 0) / means.length;
  }

  /** Updates the fixed cost estimate with the downtime of a migration from this node. */
  recordMigration(downtimeMs: number): void {
    this.fixedMigrationCostMs = updateFixedCostMs(this.fixedMigrationCostMs, downtimeMs);
  }
}

const RATE_TTL_MS = 600_000; // programs have phases, so a ten-minute-old rate means little

interface Rate {
  readonly startTicks: number;
  readonly bytesPerS: number;
  readonly atMs: number;
}

/**
 * Remembers how fast each process tree dirties its memory, as measured by the pre-copy rounds, for the tree's
 * next migration.
 */
export class DirtyRates {
  private readonly rates = new Map<number, Rate>();

  constructor(private readonly now: () => number = () => performance.now()) {}

  record(root: NodeProcess, bytesPerS: number): void {
    for (const [pid, { atMs }] of this.rates) if (this.now() - atMs > RATE_TTL_MS) this.rates.delete(pid);
    this.rates.set(root.pid, { startTicks: root.stat.startTicks, bytesPerS, atMs: this.now() });
  }

  /**
   * Returns the dirty rate in bytes per second. Returns undefined if the rate is unknown or expired, or if
   * the PID now belongs to another process.
   */
  estimateFor(root: NodeProcess): number | undefined {
    const rate = this.rates.get(root.pid);
    return rate === undefined ||
      rate.startTicks !== root.stat.startTicks ||
      this.now() - rate.atMs > RATE_TTL_MS
      ? undefined
      : rate.bytesPerS;
  }
}

const COOLDOWN_MS = 300_000; // by then the program may behave differently

/** Tracks the processes that returned to their home node because remote file access was too slow. */
export class HomeCooldowns {
  /** The end of each cooldown as a performance.now() time, by PID. */
  private readonly expiresAtMs = new Map<number, number>();

  /** Starts a cooldown, during which the process does not migrate automatically. */
  start(pid: number, nowMs: number): void {
    this.expiresAtMs.set(pid, nowMs + COOLDOWN_MS);
  }

  /** Returns an explanation if the process is in a cooldown, and undefined otherwise. */
  reasonFor(pid: number, nowMs: number): string | undefined {
    const expiresAtMs = this.expiresAtMs.get(pid);
    if (expiresAtMs === undefined) return undefined;
    if (nowMs < expiresAtMs)
      return 'the process spent more time waiting for files than computing when it last ran remotely';
    this.expiresAtMs.delete(pid);
    return undefined;
  }
}
