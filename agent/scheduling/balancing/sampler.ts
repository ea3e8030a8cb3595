// Measures the node's load (the average number of runnable threads) and each process's CPU use since the
// previous sample. The values come from the kernel's run time and run-queue wait time counters in
// /proc/PID/schedstat. Sampling instantaneous process states would be too noisy.
import { availableParallelism } from 'node:os';
import type { NodeProcess, ProcessTable } from '../../platform/linux/process-table';
import { parseThreadTimes, readAllThreadTimes, type ThreadTimes } from '../../platform/linux/proc/threads';
import type { SleepTimes } from '../../platform/linux/sleep-times';
import type { Usage } from '../../../scheduler/load/samples';

const NS_PER_MS = 1e6;
// Caps a process's wait time per sample. A thread that gets a CPU after minutes of starvation reports all of
// its wait time in one sample.
const MAX_WAITING_THREADS = 64;

export interface LoadSample {
  readonly runnable: number;
  /** The part of `runnable` that comes from guests (processes from other nodes). */
  readonly guestRunnable: number;
  /** The average number of busy CPUs, out of `cpus`. */
  readonly usedCpus: number;
  readonly cpus: number;
  /** The number of runnable processes that are new, and that only the next sample can measure. */
  readonly unmeasured?: number;
  /**
   * Usage by outer PID (the PID in the agent's namespace), for processes that have run since they were first
   * seen. The next sample mutates this map.
   */
  readonly usage: ReadonlyMap<number, Usage>;
}

interface CpuCounters {
  readonly process: NodeProcess;
  readonly threads: readonly ThreadTimes[];
  readonly cpuNs: number;
  readonly waitNs: number;
}

const IDLE: Usage = { cpus: 0, runnable: 0 };

export class Sampler {
  private readonly lastCounters = new Map<number, CpuCounters>();
  private readonly usage = new Map<number, Usage>();
  private lastMs: number | undefined;

  constructor(
    private readonly table: ProcessTable,
    private readonly sleepTimes: SleepTimes,
  ) {}

  /**
   * Refreshes the process table, and returns the load since the previous call. The first call only records a
   * baseline. `nowMs` is a monotonic time.
   */
  sample(nowMs: number): LoadSample {
    this.table.refreshForSample();
    const periodNs = this.lastMs === undefined ? 0 : (nowMs - this.lastMs) * NS_PER_MS;
    const load = { runnable: 0, guestRunnable: 0, usedCpus: 0, unmeasured: 0 };
    let seen = 0;
    for (const process of this.table.all()) {
      const counters = isMeasured(process) ? this.updateCounters(process, periodNs) : undefined;
      if (counters === undefined) continue;
      seen++;
      this.sleepTimes.record(counters.threads, performance.now()); // a sleep can start after `nowMs`
      const used = this.usage.get(process.outerPid);
      if (used === undefined && process.stat.state === 'R') load.unmeasured++;
      if (used === undefined) continue;
      load.runnable += used.runnable;
      load.usedCpus += used.cpus;
      if (process.kind === 'guest') load.guestRunnable += used.runnable;
    }
    this.sleepTimes.endRound();
    if (seen < this.lastCounters.size) this.pruneExited();
    this.lastMs = nowMs;
    return { ...load, cpus: availableParallelism(), usage: this.usage };
  }

  // Most processes have not run since the last sample. Their table entry is then the same object, and /proc
  // need not be read.
  private updateCounters(process: NodeProcess, periodNs: number): CpuCounters | undefined {
    const { outerPid } = process;
    const before = this.lastCounters.get(outerPid);
    if (before?.process === process) {
      if (this.usage.has(outerPid)) this.usage.set(outerPid, IDLE);
      return before;
    }
    const now = readCpuCounters(process);
    const hasBaseline = before?.process.stat.startTicks === process.stat.startTicks && periodNs > 0;
    if (now === undefined) this.lastCounters.delete(outerPid);
    else this.lastCounters.set(outerPid, now);
    if (now === undefined || before === undefined || !hasBaseline) this.usage.delete(outerPid);
    else this.usage.set(outerPid, usageBetween(before, now, periodNs));
    return now;
  }

  private pruneExited(): void {
    for (const outerPid of this.lastCounters.keys()) {
      const process = this.table.byOuterPid(outerPid);
      if (process !== undefined && isMeasured(process)) continue;
      this.lastCounters.delete(outerPid);
      this.usage.delete(outerPid);
    }
  }
}

function isMeasured({ outerPid, kind }: NodeProcess): boolean {
  return outerPid !== process.pid && kind !== 'krg' && kind !== 'deputy';
}

function readCpuCounters(process: NodeProcess): CpuCounters | undefined {
  const { stat, schedstat: counters } = process;
  const threads =
    stat.threads === 1 && counters !== '' ? [parseThreadTimes(stat.pid, counters)] : readAllThreadTimes(stat);
  return threads.length === 0
    ? undefined
    : { process, threads, cpuNs: sum(threads, 'cpuNs'), waitNs: sum(threads, 'waitNs') };
}

function usageBetween(before: CpuCounters, now: CpuCounters, periodNs: number): Usage {
  const cpus = Math.max(0, now.cpuNs - before.cpuNs) / periodNs;
  const waiting = Math.min(Math.max(0, now.waitNs - before.waitNs) / periodNs, MAX_WAITING_THREADS);
  return { cpus, runnable: cpus + waiting };
}

function sum(threads: readonly ThreadTimes[], name: 'cpuNs' | 'waitNs'): number {
  return threads.reduce((total, thread) => total + thread[name], 0);
}
