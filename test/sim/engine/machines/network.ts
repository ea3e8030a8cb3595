// The simulated network between agents. Models delay, loss, duplication, reordering, and one-way or two-way
// partitions.
import { exp, normalQuantile } from '../exact-math';
import { fork, type Rng } from '../random';

export interface NetworkOptions {
  /**
   * The one-way delay is lognormal: `delayMs` is the median, and `sigma` is the standard deviation of the
   * logarithm. The defaults model a switched local network.
   */
  readonly delayMs?: number;
  readonly sigma?: number;
  /** Probabilities that a message is lost, duplicated, or delayed by up to an extra `reorderMs`. */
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

/** A one-way partition, which drops messages from any node in `from` to any node in `to`. */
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
  /** By node, the clog: an extra delay, in microseconds, of all messages to and from the node. */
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
    // Precompute the quantiles of the lognormal delay, so that sending a message needs only a table lookup.
    for (let at = 0; at < QUANTILES; at += 1)
      this.delays[at] = Math.round(1000 * delayMs * exp(sigma * normalQuantile((at + 0.5) / QUANTILES)));
  }

  /** Draws the delay of a message in microseconds. Returns -1 if the message is lost. */
  send(from: number, to: number): number {
    if (from === to) return 0;
    if (this.partitions.length > 0 && this.isPartitioned(from, to)) return this.dropMessage();
    if (this.loss > 0 && this.lossRng() < this.loss) return this.dropMessage();
    return this.delay(from, to);
  }

  /**
   * Draws the delay of a message's duplicate in microseconds. Returns -1 if the message is not duplicated.
   */
  sendDuplicate(from: number, to: number): number {
    if (this.duplication === 0 || from === to || this.lossRng() >= this.duplication) return -1;
    this.duplicated += 1;
    return this.delay(from, to);
  }

  isPartitioned(from: number, to: number): boolean {
    return this.partitions.some((partition) => partition.from.has(from) && partition.to.has(to));
  }

  /** Drops all messages from the nodes in `from` to the nodes in `to`, until `heal` is called. */
  partition(from: readonly number[], to: readonly number[]): void {
    this.partitions.push({ from: new Set(from), to: new Set(to) });
  }

  /** Ends all partitions and clogs. */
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
