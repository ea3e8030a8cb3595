// The simulated network between agents: delay, loss, duplication, reordering, cuts one way or both.
import { exp, normalQuantile } from '../exact-math';
import { fork, type Rng } from '../random';

export interface NetworkOptions {
  /**
   * Median one-way delay in ms and the standard deviation of its logarithm: a switched network in one room.
   */
  readonly delayMs?: number;
  readonly sigma?: number;
  /** Probability that a message is lost, comes twice, or is held up by up to `reorderMs`. */
  readonly loss?: number;
  readonly duplication?: number;
  readonly reorder?: number;
  readonly reorderMs?: number;
}

export const DEFAULT_NETWORK: Required<NetworkOptions> = {
  delayMs: 0.2,
  sigma: 0.5,
  loss: 0,
  duplication: 0,
  reorder: 0,
  reorderMs: 20,
};

const QUANTILES = 4096;

/** A way that is cut: from any node of the one set to any of the other. */
interface Partition {
  readonly from: ReadonlySet<number>;
  readonly to: ReadonlySet<number>;
}

export class Network {
  loss: number;
  duplication: number;
  reorder: number;
  lost = 0;
  duplicated = 0;
  private partitions: Partition[] = [];
  /** Nodes whose card is clogged: what goes in or out is late by so many microseconds. */
  private readonly clogs = new Map<number, number>();
  private readonly delays = new Float64Array(QUANTILES);
  private readonly delayRng: Rng;
  private readonly lossRng: Rng;
  private readonly reorderUs: number;

  constructor(seed: number, options: NetworkOptions) {
    const { delayMs, sigma, loss, duplication, reorder, reorderMs } = { ...DEFAULT_NETWORK, ...options };
    this.loss = loss;
    this.duplication = duplication;
    this.reorder = reorder;
    this.reorderUs = reorderMs * 1000;
    this.delayRng = fork(seed, 'delay');
    this.lossRng = fork(seed, 'loss');
    // A lognormal delay is drawn from a table of its quantiles: no logarithm on the path of a message.
    for (let at = 0; at < QUANTILES; at += 1)
      this.delays[at] = Math.round(1000 * delayMs * exp(sigma * normalQuantile((at + 0.5) / QUANTILES)));
  }

  /** Microseconds until a message is there, or -1 when it is lost. */
  send(from: number, to: number): number {
    if (from === to) return 0;
    if (this.partitions.length > 0 && this.isPartitioned(from, to)) return this.dropMessage();
    if (this.loss > 0 && this.lossRng() < this.loss) return this.dropMessage();
    return this.delay(from, to);
  }

  /** Microseconds until a second copy of a message is there, or -1 when there is none. */
  sendDuplicate(from: number, to: number): number {
    if (this.duplication === 0 || from === to || this.lossRng() >= this.duplication) return -1;
    this.duplicated += 1;
    return this.delay(from, to);
  }

  isPartitioned(from: number, to: number): boolean {
    return this.partitions.some((partition) => partition.from.has(from) && partition.to.has(to));
  }

  /** Nothing from these nodes reaches those any more. */
  partition(from: readonly number[], to: readonly number[]): void {
    this.partitions.push({ from: new Set(from), to: new Set(to) });
  }

  /** Every cut and clog is over. */
  heal(): void {
    this.partitions = [];
    this.clogs.clear();
  }

  clog(node: number, ms: number): void {
    if (ms > 0) this.clogs.set(node, Math.round(ms * 1000));
    else this.clogs.delete(node);
  }

  private delay(from: number, to: number): number {
    let us = this.delays[Math.floor(this.delayRng() * QUANTILES)] as number;
    if (this.reorder > 0 && this.lossRng() < this.reorder) us += Math.floor(this.lossRng() * this.reorderUs);
    if (this.clogs.size > 0) us += (this.clogs.get(from) ?? 0) + (this.clogs.get(to) ?? 0);
    return us;
  }

  private dropMessage(): number {
    this.lost += 1;
    return -1;
  }
}
