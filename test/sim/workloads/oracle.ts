// An ideal scheduler (the "oracle") and a lower bound on the makespan, as baselines for simulation results.
// The oracle behaves as if all CPUs were in one machine and migration were free. Both baselines assume
// single-threaded processes, which this file also calls jobs.
import { fastestSpeed, totalSpeed, type Arrival, type NodeShape } from './workload';

/** A job that the oracle has completed. `index` is the job's position in the list of arrivals. */
export interface Completion {
  readonly index: number;
  readonly startedMs: number;
  readonly atMs: number;
  /** Elapsed time, divided by the time that the job would need alone on a CPU of speed 1. */
  readonly slowdown: number;
}

/** The result of running a workload on the oracle. */
export interface OracleResult {
  readonly completions: readonly Completion[];
  readonly makespanMs: number;
}

interface Job {
  readonly index: number;
  readonly startedMs: number;
  readonly cpuSeconds: number;
  /** The value of the shared service clock (`served`) at which this job is complete. */
  readonly virtualFinish: number;
}

/**
 * Runs the arrivals on a single processor-sharing server with the cluster's total speed. Each of n jobs
 * receives 1/n of that speed, but at most the speed of the fastest CPU. All jobs progress at the same rate,
 * so one clock of received service is enough, like the virtual time of fair queueing.
 *
 * The oracle ignores sleep phases, so it is not a valid baseline for workloads that use `burst`.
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
 * Returns a lower bound on the makespan of any schedule, in milliseconds. The work that arrives at or after
 * time t cannot finish before t + work / total speed. A process cannot finish sooner than it would alone on
 * the fastest CPU. If all processes arrive at time 0, the bound is max(total work / total speed, longest
 * process / fastest CPU).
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

// A binary min-heap of jobs, ordered by finish time.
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
