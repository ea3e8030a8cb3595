// What no real scheduler can beat: all CPUs in one box, and work moved at no cost. Pure.
import { fastestSpeed, totalSpeed, type Arrival, type NodeShape } from './workload';

/** A job of the oracle, by its place among the births. */
export interface Completion {
  readonly index: number;
  readonly startedMs: number;
  readonly atMs: number;
  /** Time from birth to end over the time it would take alone on a CPU of speed 1. */
  readonly slowdown: number;
}

/** What the oracle makes of a workload. */
export interface OracleResult {
  readonly completions: readonly Completion[];
  readonly makespanMs: number;
}

interface Job {
  readonly index: number;
  readonly startedMs: number;
  readonly cpuSeconds: number;
  /** The service each job must have had by then, in CPU seconds of the fastest CPU. */
  readonly virtualFinish: number;
}

/**
 * One processor-sharing server of the total speed: each of n jobs gets 1/n of it, but never more than the
 * fastest CPU. All jobs are served alike, so one clock of service received is enough (as in fair queueing's
 * virtual time). Bursts are taken as if the process never slept; do not compare them with it.
 */
export function oracle(nodes: readonly NodeShape[], arrivals: Iterable<Arrival>): OracleResult {
  const [total, maxSpeed] = [totalSpeed(nodes), fastestSpeed(nodes)];
  const jobs = new JobHeap();
  const completions: Completion[] = [];
  let [nowMs, served, index] = [0, 0, 0];
  const rate = (): number => Math.min(maxSpeed, total / jobs.size);
  const runUntil = (untilMs: number): void => {
    for (let next = jobs.earliest; next !== undefined; next = jobs.earliest) {
      const endMs = nowMs + (1000 * (next.virtualFinish - served)) / rate();
      if (endMs > untilMs) break;
      [nowMs, served] = [endMs, next.virtualFinish];
      jobs.pop();
      completions.push({
        index: next.index,
        atMs: endMs,
        startedMs: next.startedMs,
        slowdown: (endMs - next.startedMs) / (1000 * next.cpuSeconds),
      });
    }
    if (untilMs === Infinity) return;
    if (jobs.size > 0) served += (rate() * (untilMs - nowMs)) / 1000;
    nowMs = untilMs;
  };
  for (const { atMs, cpuSeconds } of arrivals) {
    runUntil(atMs);
    jobs.push({ index: index++, startedMs: atMs, cpuSeconds, virtualFinish: served + cpuSeconds });
  }
  runUntil(Infinity);
  return { completions, makespanMs: nowMs };
}

/**
 * No schedule ends sooner, in ms: whoever is born at t or later needs the total speed from t on, and each
 * process the fastest CPU from its birth on. For births at 0 that is max(total work / total speed, longest /
 * fastest).
 */
export function lowerBoundMs(nodes: readonly NodeShape[], arrivals: readonly Arrival[]): number {
  const [total, maxSpeed] = [totalSpeed(nodes), fastestSpeed(nodes)];
  let [bound, workAfter] = [0, 0];
  for (const { atMs, cpuSeconds } of [...arrivals].sort((left, right) => right.atMs - left.atMs)) {
    workAfter += cpuSeconds;
    bound = Math.max(bound, atMs + (1000 * workAfter) / total, atMs + (1000 * cpuSeconds) / maxSpeed);
  }
  return bound;
}

// A binary heap of jobs, the one that ends first on top.
class JobHeap {
  private readonly heap: Job[] = [];

  get size(): number {
    return this.heap.length;
  }

  get earliest(): Job | undefined {
    return this.heap[0];
  }

  push(job: Job): void {
    const { heap } = this;
    let position = heap.push(job) - 1;
    for (
      let parent = (position - 1) >> 1;
      position > 0 && heap[parent]!.virtualFinish > job.virtualFinish;
      position = parent, parent = (position - 1) >> 1
    )
      heap[position] = heap[parent]!;
    heap[position] = job;
  }

  pop(): void {
    const { heap } = this;
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return;
    let position = 0;
    for (let child = 1; child < heap.length; child = 2 * position + 1) {
      if (child + 1 < heap.length && heap[child + 1]!.virtualFinish < heap[child]!.virtualFinish) child++;
      if (heap[child]!.virtualFinish >= last.virtualFinish) break;
      heap[position] = heap[child]!;
      position = child;
    }
    heap[position] = last;
  }
}
