// Virtual time and the network for the migration protocol simulation. The network drops, delays and
// duplicates messages, and has one-way partitions. All randomness derives from the seed.
import { mulberry32 } from '../../helpers/random';
import { Continuations } from './model/continuations';

interface ScheduledEvent {
  readonly atMs: number;
  readonly seq: number;
  readonly run: () => void;
}

// Livelock guard. If this many consecutive events are each less than 0.01 ms apart, some timer is
// rescheduling itself with no delay.
const MAX_SIMULTANEOUS_EVENTS = 10_000;

/** A binary heap of scheduled callbacks. Callbacks with equal times run in insertion order. */
export class Timeline {
  now = 0;
  readonly continuations = new Continuations();
  private seq = 0;
  private readonly heap: ScheduledEvent[] = [];

  after(delayMs: number, run: () => void): void {
    this.heap.push({ atMs: this.now + delayMs, seq: this.seq++, run });
    let index = this.heap.length - 1;
    while (index > 0) {
      const parent = (index - 1) >> 1;
      if (!this.isBefore(index, parent)) break;
      this.swap(index, parent);
      index = parent;
    }
  }

  /** Runs all events up to `limitMs`, and returns the number of events that ran. */
  async runUntil(limitMs: number): Promise<number> {
    let count = 0;
    let simultaneous = 0;
    for (let first = this.heap[0]; first !== undefined && first.atMs <= limitMs; first = this.heap[0]) {
      this.pop();
      simultaneous = first.atMs > this.now + 0.01 ? 0 : simultaneous + 1;
      if (simultaneous > MAX_SIMULTANEOUS_EVENTS)
        throw new Error(`simulated time is stuck at ${this.now} ms`);
      this.now = first.atMs;
      first.run();
      if (this.continuations.isPending) await this.continuations.settle();
      count++;
    }
    this.now = limitMs;
    return count;
  }

  private pop(): void {
    const last = this.heap.pop();
    if (last === undefined || this.heap.length === 0) return;
    this.heap[0] = last;
    for (let index = 0; ;) {
      const [left, right] = [2 * index + 1, 2 * index + 2];
      let smallest = index;
      if (left < this.heap.length && this.isBefore(left, smallest)) smallest = left;
      if (right < this.heap.length && this.isBefore(right, smallest)) smallest = right;
      if (smallest === index) return;
      this.swap(index, smallest);
      index = smallest;
    }
  }

  private isBefore(left: number, right: number): boolean {
    const [first, second] = [this.heap[left], this.heap[right]];
    if (first === undefined || second === undefined) return false;
    return first.atMs < second.atMs || (first.atMs === second.atMs && first.seq < second.seq);
  }

  private swap(left: number, right: number): void {
    const first = this.heap[left];
    const second = this.heap[right];
    if (first === undefined || second === undefined) return;
    this.heap[left] = second;
    this.heap[right] = first;
  }
}

/** Fault probabilities, each per message, per operation or per effect. */
export interface FaultRates {
  readonly loss: number;
  readonly duplication: number;
  /** The probability that a message takes up to 8 s instead of about a millisecond. */
  readonly lag: number;
  readonly workFails: number;
  /** The probabilities of an agent crash, and of a power loss, just before an effect. */
  readonly agentDies: number;
  readonly powerFails: number;
}

export const NO_FAULTS: FaultRates = {
  loss: 0,
  duplication: 0,
  lag: 0,
  workFails: 0,
  agentDies: 0,
  powerFails: 0,
};

export class Network {
  readonly counts = { sent: 0, lost: 0, duplicated: 0, partition: 0 };
  private readonly partitionedUntil = new Map<string, number>();

  constructor(
    private readonly time: Timeline,
    private readonly rng: () => number,
    private readonly faultRates: () => FaultRates,
  ) {}

  /** Drops the messages from node `from` to node `to` for `durationMs`. Random duplicates still arrive. */
  partition(from: number, to: number, durationMs: number): void {
    this.partitionedUntil.set(`${from}>${to}`, this.time.now + durationMs);
    this.counts.partition++;
  }

  heal(): void {
    this.partitionedUntil.clear();
  }

  send(from: number, to: number, deliver: () => void): void {
    this.counts.sent++;
    if (from === to) return this.time.after(0.01, deliver);
    const { loss, duplication } = this.faultRates();
    if (this.rng() < duplication) {
      this.counts.duplicated++;
      this.time.after(this.delayMs(), deliver);
    }
    if ((this.partitionedUntil.get(`${from}>${to}`) ?? 0) > this.time.now || this.rng() < loss)
      this.counts.lost++;
    else this.time.after(this.delayMs(), deliver);
  }

  private delayMs(): number {
    if (this.rng() < this.faultRates().lag) return 8_000 * this.rng();
    return 0.2 + 2 * this.rng() * this.rng();
  }
}

/** Derives an independent random number generator for one part of a run, identified by `stream`. */
export function createRng(seed: number, stream: number): () => number {
  return mulberry32(Math.imul(seed, 2654435761) ^ Math.imul(stream + 1, 40503));
}
