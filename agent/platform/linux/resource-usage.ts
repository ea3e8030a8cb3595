// Measures the CPU time and the peak memory of groups of processes, for the job history.
import { readStatText } from './proc/exec-locked-entries';
import type { TreeUsage__Output } from '../../../proto';
import { TimeSlice } from '../daemon/time-slice';
import { readCgroupFile } from './cgroup-files';
import { attempt, readStatusText, TICK_MS } from './proc/proc';

export type Usage = Readonly<TreeUsage__Output>;

export const NO_USAGE: Usage = { userMs: 0, systemMs: 0, peakBytes: 0, isPartial: false };
export const UNKNOWN_USAGE: Usage = { ...NO_USAGE, isPartial: true };

/** Memory is sampled again after a quarter of the group's age, within these bounds. */
const MIN_SAMPLE_INTERVAL_MS = 20;
const MAX_SAMPLE_INTERVAL_MS = 5000;
/** The interval also grows by this much with each sampled process on the node, which bounds the total cost. */
const INTERVAL_PER_PROCESS_MS = 5;

/** Adds the CPU times, and takes the highest peak. */
export function addUsage(...parts: readonly Usage[]): Usage {
  return parts.reduce(
    (total, part) => ({
      userMs: total.userMs + part.userMs,
      systemMs: total.systemMs + part.systemMs,
      peakBytes: Math.max(total.peakBytes, part.peakBytes),
      isPartial: total.isPartial || part.isPartial,
    }),
    NO_USAGE,
  );
}

/** Returns the CPU time that any process has spent in a cgroup or below. The kernel needs no controller for that. */
export function readCgroupUsage(path: string): Usage {
  const text = attempt(() => readCgroupFile(path, 'cpu.stat')) ?? '';
  const [, user, system] = /^user_usec (\d+)\nsystem_usec (\d+)/m.exec(text) ?? [];
  return user === undefined
    ? UNKNOWN_USAGE
    : { ...NO_USAGE, userMs: Math.round(Number(user) / 1000), systemMs: Math.round(Number(system) / 1000) };
}

/** Returns the CPU time of a process and of its reaped children (fields 14 to 17 in proc(5)), and its peak. */
export function readProcessUsage(outerPid: number): Usage {
  const text = readStatText(outerPid);
  if (text === undefined) return UNKNOWN_USAGE;
  const [user = 0, system = 0, reapedUser = 0, reapedSystem = 0] = text
    .slice(text.lastIndexOf(')') + 2)
    .split(' ')
    .slice(11, 15)
    .map((ticks) => Number(ticks) * TICK_MS);
  const { peakBytes } = readMemory(outerPid);
  return { userMs: user + reapedUser, systemMs: system + reapedSystem, peakBytes, isPartial: false };
}

// Ignores krg's launchers, whose size says nothing about the program that they are about to execute.
function readMemory(outerPid: number): { rssBytes: number; peakBytes: number } {
  const text = readStatusText(outerPid) ?? '';
  const bytes = (pattern: RegExp): number =>
    /^Name:\tkrg(run|-)/.test(text) ? 0 : 1024 * Number(pattern.exec(text)?.[1] ?? 0);
  return { rssBytes: bytes(/^VmRSS:\s*(\d+)/m), peakBytes: bytes(/^VmHWM:\s*(\d+)/m) };
}

let sampledProcesses = 0;

/** Samples the resident memory of a group of processes until `stop`. Young groups grow fastest. */
export class PeakSampler {
  /** The highest sum of resident sizes, or the highest peak of one process. 0 until a sample has succeeded. */
  peakBytes = 0;
  private readonly startMs = performance.now();
  private weight = 0;
  private timer: NodeJS.Timeout | undefined;

  /** @param listPids returns the group's current PIDs in the agent's namespace */
  constructor(private readonly listPids: () => readonly number[]) {
    this.schedule(1);
  }

  private async sample(pids: readonly number[]): Promise<void> {
    const timeSlice = new TimeSlice();
    let totalBytes = 0;
    for (const pid of pids) {
      const { rssBytes, peakBytes } = readMemory(pid);
      totalBytes += rssBytes;
      this.peakBytes = Math.max(this.peakBytes, peakBytes, totalBytes);
      await timeSlice.yieldIfExpired();
    }
  }

  private schedule(weight: number): void {
    sampledProcesses += weight - this.weight;
    this.weight = weight;
    const intervalMs = Math.max(
      Math.min((performance.now() - this.startMs) / 4, MAX_SAMPLE_INTERVAL_MS),
      MIN_SAMPLE_INTERVAL_MS,
      sampledProcesses * INTERVAL_PER_PROCESS_MS,
    );
    this.timer = setTimeout(() => void this.tick(), intervalMs).unref();
  }

  private async tick(): Promise<void> {
    const pids = attempt(this.listPids) ?? [];
    await this.sample(pids);
    if (this.timer !== undefined) this.schedule(Math.max(1, pids.length));
  }

  stop(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
    sampledProcesses -= this.weight;
    this.weight = 0;
  }
}
