// The inputs and outputs of the queue behind `krgrun --queue`. Times are in ms on the scheduler's clock.
import type { NodeSets } from '../../proto/node-sets';

/** A command that has been submitted to the queue. */
export interface QueuedJob {
  readonly pid: number;
  readonly uid: number;
  /** The file name of the command. A user's jobs with equal names are siblings, and share a memory estimate. */
  readonly command: string;
  /** Orders the jobs of one user; a lower value starts first. */
  readonly position: number;
  /** The value of `--memory`, which replaces the estimate. 0 if the option was not given. */
  readonly declaredBytes: number;
  readonly nodes: NodeSets;
  /** The value of `--gpus`. */
  readonly gpus?: number | undefined;
  /** True for a job that waits only for memory: a plain `krgrun`, or a job inside a guest. */
  readonly ignoresCpu?: boolean | undefined;
  /** The PID of the running job from which this job descends. */
  readonly parent?: number | undefined;
  /** Identify the anonymous pipes at stdin and stdout. Undefined for other kinds of file. */
  readonly inputPipe?: string | undefined;
  readonly outputPipe?: string | undefined;
}

/** A measurement of a running job, summed over its process tree. */
export interface JobUsage {
  readonly rssBytes: number;
  readonly peakBytes: number;
  /** The CPU time on the job's current node. */
  readonly cpuMs: number;
}

/** How much memory a job took, and how long the job can pause before it takes more. */
export interface MemoryProfile {
  readonly peakBytes: number;
  /** The longest time for which the peak stayed level before it rose again. */
  readonly plateauMs: number;
}

export interface RunningJob {
  readonly job: QueuedJob;
  readonly startedAtMs: number;
  node: number;
  usage: JobUsage;
  measuredAtMs: number;
  /** The peak after the job's last significant growth, and the time at which that growth was measured. */
  level: { readonly bytes: number; readonly sinceMs: number };
  /** See `MemoryProfile`. */
  plateauMs: number;
  /** The smaller of the last two measurements of `rssBytes`. The node's load report includes this much. */
  reportedBytes: number;
  /** When the job started, or last used more CPU time than polling takes. */
  activeAtMs: number;
}

/** A node that accepts jobs from this home node. */
export interface QueueNode {
  readonly id: number;
  readonly hasFreeCpu: boolean;
  /** True if nothing computes on the node, so that no memory is likely to become free. */
  readonly isIdle?: boolean;
  /** True for a home node with the `block` switch, which stays on after a drain. */
  readonly isBlocked?: boolean;
  /** Set for the queue's own node, which is the first in a list. */
  readonly isHome?: boolean;
  /** The free memory above the node's reserve. Negative during a shortage. */
  readonly availableBytes: number;
  /** The node's GPUs, and those that jobs from any home node hold according to the node's last report. */
  readonly gpus?: number;
  readonly gpusInUse?: number;
}

/** A job that may start now, on any of `nodes`. */
export interface Admission {
  readonly job: QueuedJob;
  readonly nodes: readonly number[];
  readonly requiredBytes: number;
  /** Set if more deserving users wait at `homes`. The job starts only if none of those homes takes the CPU. */
  readonly offer?: CpuOffer & { readonly homes: readonly number[] };
}

/** A free CPU on `node`, for a user whose decayed CPU time is below `belowMs`. */
export interface CpuOffer {
  readonly node: number;
  readonly belowMs: number;
}

/** A home node's message to the other homes. */
export interface QueueReport {
  /** The decayed CPU time of the jobs that started on this home. */
  readonly usage: { readonly uid: number; readonly cpuMs: number }[];
  readonly waitingUids: number[];
  /** The memory that the home's running jobs use on each node. */
  readonly usedMemory: { readonly node: number; readonly bytes: number }[];
  /** The node that is being emptied for a large job, or 0, and the user of that job. */
  readonly reservedNode: number;
  readonly reservedUid: number;
}

/** The totals of a job that has exited, whether or not the job was queued. A peak of 0 is unknown. */
export type JobOutcome = Pick<QueuedJob, 'pid' | 'uid' | 'command'> &
  Pick<JobUsage, 'cpuMs' | 'peakBytes'> & { readonly runMs: number };

/** What a job waits for. `siblings` means that earlier runs must first show how much memory the program needs. */
export type Obstacle =
  | { readonly kind: 'node' | 'gpus' | 'cpu' | 'siblings' }
  | { readonly kind: 'memory'; readonly requiredBytes: number };
