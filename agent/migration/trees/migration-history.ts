// What the way to each peer carries, measured by what moves send over it, and what moves cost beside that.
// Forgotten when the agent ends: the next move tells again.
import {
  updateBandwidth,
  DEFAULT_BYTES_PER_S,
  DEFAULT_FIXED_COST_MS,
  updateFixedCostMs,
} from '../../../scheduler/load/migration-cost';
import type { NodeProcess } from '../../platform/linux/process-table';

export class Bandwidth {
  private readonly means = new Map<number, number>();
  /** By all finished transfers together. */
  sentBytes = 0;
  /** What a unit of this node stands still for when it moves, in ms. */
  fixedMigrationCostMs = DEFAULT_FIXED_COST_MS;

  /** Notes a finished transfer to a node; small ones say nothing and change nothing. */
  record(node: number, bytes: number, ms: number): void {
    this.sentBytes += bytes;
    const mean = updateBandwidth(this.means.get(node), bytes, ms);
    if (mean !== undefined) this.means.set(node, mean);
  }

  /** Bytes a second that can be expected of the way to a node. */
  estimateFor(node: number): number {
    return this.means.get(node) ?? DEFAULT_BYTES_PER_S;
  }

  /** Bytes a second that can be expected of the way to a node nobody has chosen yet. */
  get average(): number {
    const means = [...this.means.values()];
    return means.length === 0
      ? DEFAULT_BYTES_PER_S
      : means.reduce((sum, mean) => sum + mean, 0) / means.length;
  }

  /** Notes a move of this node's units: how long it stood still, in ms. */
  recordMigration(downtimeMs: number): void {
    this.fixedMigrationCostMs = updateFixedCostMs(this.fixedMigrationCostMs, downtimeMs);
  }
}

// How fast units write to their memory, as the rounds of a pre-copy have shown. Kept for the next move of the
// same program.

const RATE_TTL_MS = 600_000; // programs have phases: what it did ten minutes ago says little

interface Rate {
  readonly startTicks: number;
  readonly bytesPerS: number;
  readonly atMs: number;
}

export class DirtyRates {
  private readonly rates = new Map<number, Rate>();

  constructor(private readonly now: () => number = () => performance.now()) {}

  record(root: NodeProcess, bytesPerS: number): void {
    for (const [pid, { atMs }] of this.rates) if (this.now() - atMs > RATE_TTL_MS) this.rates.delete(pid);
    this.rates.set(root.pid, { startTicks: root.stat.startTicks, bytesPerS, atMs: this.now() });
  }

  /**
   * Bytes a second; undefined: never measured, or too long ago. A PID that begins anew is another program.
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

const COOLDOWN_MS = 300_000; // then it may do something else

/** Programs that came home because they waited for their files where they were. */
export class HomeCooldowns {
  /** Until when, on performance.now()'s clock. */
  private readonly expiresAtMs = new Map<number, number>();

  /** It does not leave again by itself for a while. */
  start(pid: number, nowMs: number): void {
    this.expiresAtMs.set(pid, nowMs + COOLDOWN_MS);
  }

  /** Why it does not leave by itself, if that is why. */
  reasonFor(pid: number, nowMs: number): string | undefined {
    const expiresAtMs = this.expiresAtMs.get(pid);
    if (expiresAtMs === undefined) return undefined;
    if (nowMs < expiresAtMs)
      return 'the process spent more time waiting for files than computing when it last ran remotely';
    this.expiresAtMs.delete(pid);
    return undefined;
  }
}
