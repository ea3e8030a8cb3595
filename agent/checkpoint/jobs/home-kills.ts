// Distinguishes a job that was killed for lack of memory from a job that has exited, on the job's home node. The
// root process is not the agent's child there, so krg-exit-watch reports the status. The sender of a signal is
// unknown, and `kill -9` must end a job, so the node's recent memory state decides. A false alarm only keeps the
// checkpoints. See docs/design/fault-tolerance.md.
import { constants } from 'node:os';
import { describeKill } from '../../migration/trees/job-kills';
import { readMemory, readOomKills } from '../../platform/linux/proc/machine';
import { ExitWatch, UNKNOWN_STATUS } from '../../platform/native/exit-watch';
import type { AgentContext } from '../../context';
import type { JobRecord } from './job-store';

const { SIGKILL } = constants.signals;
/** A large process needs time to exit after the kill, and a shell may clean up first. */
const HISTORY_MS = 60_000;
/** The default at which earlyoom acts. systemd-oomd acts at the same share if swap is full too. */
const LOW_MEMORY_SHARE = 0.1;

export interface MemorySample {
  readonly timeMs: number;
  readonly oomKills: number;
  readonly isMemoryLow: boolean;
}

interface WatchedRoot {
  readonly startTicks: number;
  readonly sinceMs: number;
  status: number;
}

/**
 * Returns how a job was killed, or undefined if the job has exited or its user has ended the job. Pure.
 *
 * @param status the wait status of the job's root process, or UNKNOWN_STATUS
 * @param samples the node's memory state from before the job's end until after the end, oldest first
 */
export function describeHomeKill(status: number, samples: readonly MemorySample[]): string | undefined {
  const [oomKillsBefore = Infinity, oomKills = 0] = [samples[0]?.oomKills, samples.at(-1)?.oomKills];
  if (status === UNKNOWN_STATUS)
    return oomKills > oomKillsBefore ? 'unknown exit status after an out-of-memory kill' : undefined;
  const kill = describeKill(status, { oomKillsBefore }, true, oomKills);
  if (kill !== undefined || status !== SIGKILL) return kill;
  return samples.some(({ isMemoryLow }) => isMemoryLow) ? 'SIGKILL while memory was low' : undefined;
}

export class HomeKillDetector {
  /** Runs only while the node has jobs, because most nodes never have a job. */
  private exits: ExitWatch | undefined;
  /** By job ID. */
  private roots = new Map<string, WatchedRoot>();
  private samples: MemorySample[] = [];

  constructor(private readonly agent: Pick<AgentContext, 'log' | 'nativeDirectory'>) {}

  /** Watches exactly these jobs from now on, and samples the node's memory state. Call periodically. */
  poll(jobs: readonly JobRecord[], nowMs: number): void {
    this.roots = new Map(jobs.map((job) => [job.id, this.rootOf(job) ?? this.watch(job, nowMs)]));
    this.samples = this.samples.filter(({ timeMs }) => timeMs > nowMs - HISTORY_MS);
    if (jobs.length === 0) return this.close();
    const { availableBytes, totalBytes } = readMemory();
    const isMemoryLow = availableBytes < LOW_MEMORY_SHARE * totalBytes;
    this.samples.push({ timeMs: nowMs, oomKills: readOomKills(), isMemoryLow });
  }

  /** Returns describeHomeKill() for a job whose root process had ended before the last poll. */
  describe(job: JobRecord): string | undefined {
    const root = this.rootOf(job);
    if (root === undefined) return undefined;
    const samples = this.samples.filter(({ timeMs }) => timeMs >= root.sinceMs);
    return describeHomeKill(root.status, samples);
  }

  private rootOf({ id, startTicks }: JobRecord): WatchedRoot | undefined {
    const root = this.roots.get(id);
    return root?.startTicks === startTicks ? root : undefined;
  }

  private watch({ pid, startTicks }: JobRecord, sinceMs: number): WatchedRoot {
    const root = { startTicks, sinceMs, status: UNKNOWN_STATUS };
    this.exits ??= new ExitWatch(this.agent.nativeDirectory, this.agent.log);
    void this.exits.watch({ outerPid: pid, startTicks }, ({ status }) => (root.status = status));
    return root;
  }

  close(): void {
    this.exits?.close();
    this.exits = undefined;
  }
}
