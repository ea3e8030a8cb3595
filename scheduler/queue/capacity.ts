// Decides on which nodes a waiting job fits, given the nodes' load reports and the home node's running jobs.
// See docs/design/queue.md for the reasons behind each rule.
import { mayRunOn } from '../../proto/node-sets';
import { mayBeDeadlocked } from './deadlock';
import { worstOf, type MemoryHistory } from './memory-history';
import type {
  Admission,
  MemoryProfile,
  Obstacle,
  QueuedJob,
  QueueNode,
  QueueReport,
  RunningJob,
} from './types';

/** Multiplies a measured peak, because the next run may need a little more. */
const PEAK_MARGIN = 1.1;
/** Multiplies the longest plateau of earlier runs, because the next run may be slower. */
const PLATEAU_MARGIN = 1.5;
/** Until a run has finished, the number of a program's jobs on one node may double once in this time. */
const SLOW_START_MS = 1000;
/** A job that has been idle for this long counts only with the memory that the job uses. */
const PROMISE_TIMEOUT_MS = 60_000;

/** Returns the key under which siblings share a memory estimate. */
export function programOf({ uid, command }: Pick<QueuedJob, 'uid' | 'command'>): string {
  return `${uid} ${command}`;
}

/** A node that is being emptied for a large job. Jobs that fit beside the large job may still start there. */
export interface ReservedNode {
  readonly id: number;
  readonly spareBytes: number;
}

interface Siblings {
  worst: MemoryProfile;
  firstStartMs: number;
  readonly countByNode: Map<number, number>;
}

/** A snapshot of the cluster's capacity, for the decisions of one moment. */
export class Capacity {
  private readonly siblings = new Map<string, Siblings>();
  /** By node, the memory that the running jobs use, and the memory that they are expected to take in addition. */
  private readonly usedBytes = new Map<number, number>();
  private readonly promisedBytes = new Map<number, number>();

  /** @param foreignMemory the memory that the queued jobs of other homes use */
  constructor(
    private readonly nodes: readonly QueueNode[],
    private readonly running: readonly RunningJob[],
    private readonly history: MemoryHistory,
    private readonly now: number,
    foreignMemory: QueueReport['usedMemory'],
  ) {
    for (const { node, bytes } of foreignMemory) add(this.usedBytes, node, bytes);
    for (const run of running) this.count(run);
    for (const run of running) {
      const { node, reportedBytes, activeAtMs } = run;
      add(this.usedBytes, node, reportedBytes);
      if (now - activeAtMs < PROMISE_TIMEOUT_MS)
        add(this.promisedBytes, node, Math.max(0, this.finalBytes(run) - reportedBytes));
    }
  }

  private count({ job, node, usage, plateauMs, startedAtMs }: RunningJob): void {
    const siblings = this.siblings.get(programOf(job)) ?? {
      worst: worstOf([]),
      firstStartMs: startedAtMs,
      countByNode: new Map<number, number>(),
    };
    siblings.worst = worstOf([siblings.worst, { plateauMs, peakBytes: usage.peakBytes }]);
    siblings.firstStartMs = Math.min(siblings.firstStartMs, startedAtMs);
    add(siblings.countByNode, node, 1);
    this.siblings.set(programOf(job), siblings);
  }

  /**
   * Returns the nodes on which the job may start now, or what the job waits for.
   *
   * @param reserved the nodes whose memory is being freed for other jobs
   * @param isOverdue whether the job has lacked memory for so long that the job settles for an idle node
   */
  admit(job: QueuedJob, reserved: readonly ReservedNode[], isOverdue = false): Admission | Obstacle {
    const allowed = this.nodes.filter((node) => mayUse(job, node));
    const idle = allowed.filter(({ hasFreeCpu }) => hasFreeCpu || job.ignoresCpu === true);
    if (idle.length === 0) return { kind: allowed.length === 0 ? 'node' : 'cpu' };
    const requiredBytes = this.requiredBytes(job);
    const roomy = idle.filter(
      (node) =>
        requiredBytes <= this.unclaimedBytes(node) &&
        reserved.every(({ id, spareBytes }) => id !== node.id || requiredBytes < spareBytes),
    );
    const lastResort = roomy.length === 0 && isOverdue ? this.lastResortFor(job) : undefined;
    if (lastResort !== undefined) return { job, nodes: [lastResort.id], requiredBytes: 0 };
    if (roomy.length === 0)
      return mayBeDeadlocked(job, this.running, this.now)
        ? { job, nodes: [maxBy(idle, (node) => this.unclaimedBytes(node)).id], requiredBytes: 0 }
        : { kind: 'memory', requiredBytes };
    const nodes = roomy.map(({ id }) => id).filter((id) => !this.isInSlowStart(job, id));
    return nodes.length === 0 ? { kind: 'siblings' } : { job, nodes, requiredBytes };
  }

  // The system and other programs use part of a node's memory, so a job may never get all that the job lacks.
  // Waiting is pointless once the largest node is idle and runs no job of this queue.
  private lastResortFor(job: QueuedJob): QueueNode | undefined {
    const node = this.largestNodeFor(job);
    return node.isIdle === true && !this.usedBytes.has(node.id) ? node : undefined;
  }

  /** Returns the nodes on which the job fits once the queued jobs there have ended, the emptiest node first. If there is no such node, returns the largest node. */
  nodesToReserveFor(job: QueuedJob): number[] {
    const requiredBytes = this.requiredBytes(job);
    const ids = this.nodes
      .filter((node) => mayUse(job, node) && this.emptyBytes(node) >= requiredBytes)
      .sort((left, right) => this.unclaimedBytes(right) - this.unclaimedBytes(left))
      .map(({ id }) => id);
    return ids.length > 0 ? ids : [this.largestNodeFor(job).id];
  }

  /** Returns the memory that stays spare beside the job on a node, once the jobs from before `sinceMs` have ended. */
  reserve(job: QueuedJob, id: number, sinceMs: number): ReservedNode | undefined {
    const node = this.nodes.find((other) => other.id === id && mayUse(job, other));
    const surplusBytes = node === undefined ? -1 : this.emptyBytes(node) - this.requiredBytes(job);
    const laterBytes = this.running
      .filter((run) => run.node === id && run.startedAtMs > sinceMs)
      .reduce((sum, run) => sum + this.finalBytes(run), 0);
    return surplusBytes < 0 ? undefined : { id, spareBytes: surplusBytes - laterBytes };
  }

  private profileOf(job: QueuedJob): MemoryProfile {
    const program = programOf(job);
    const known = [this.history.profileOf(program), this.siblings.get(program)?.worst];
    return worstOf(known.filter((profile) => profile !== undefined));
  }

  private expectedBytes(job: QueuedJob): number {
    return job.declaredBytes > 0 ? job.declaredBytes : PEAK_MARGIN * this.profileOf(job).peakBytes;
  }

  // A job whose peak has been level for longer than any run of its program has paused has shown its own size.
  // The worst case would otherwise keep most of a node unused if the program's runs differ in size.
  private finalBytes({ job, usage, level, measuredAtMs }: RunningJob): number {
    const hasSettled =
      job.declaredBytes === 0 &&
      this.history.profileOf(programOf(job)) !== undefined &&
      measuredAtMs - level.sinceMs > PLATEAU_MARGIN * this.profileOf(job).plateauMs;
    return hasSettled ? PEAK_MARGIN * usage.peakBytes : this.expectedBytes(job);
  }

  // An estimate must not make a job wait forever, so at worst the job gets the largest node to itself.
  private requiredBytes(job: QueuedJob): number {
    if (job.declaredBytes > 0) return job.declaredBytes;
    return Math.max(0, Math.min(this.expectedBytes(job), this.emptyBytes(this.largestNodeFor(job))));
  }

  private largestNodeFor(job: QueuedJob): QueueNode {
    return maxBy(
      this.nodes.filter((node) => mayUse(job, node)),
      (node) => this.emptyBytes(node),
    );
  }

  private unclaimedBytes({ id, availableBytes }: QueueNode): number {
    return availableBytes - (this.promisedBytes.get(id) ?? 0);
  }

  // Returns the memory that the node would have without the running jobs.
  private emptyBytes({ id, availableBytes }: QueueNode): number {
    return availableBytes + (this.usedBytes.get(id) ?? 0);
  }

  private isInSlowStart(job: QueuedJob, node: number): boolean {
    const siblings = this.siblings.get(programOf(job));
    if (
      siblings === undefined ||
      job.declaredBytes > 0 ||
      this.history.profileOf(programOf(job)) !== undefined
    )
      return false;
    const doublings = Math.floor((this.now - siblings.firstStartMs) / SLOW_START_MS);
    return (siblings.countByNode.get(node) ?? 0) >= 2 ** doublings;
  }
}

// A blocked home node may be about to go offline, and so gets only the jobs that name no other node.
function mayUse({ nodes, ignoresCpu }: QueuedJob, { id, isBlocked }: QueueNode): boolean {
  return mayRunOn(nodes, id) && (isBlocked !== true || ignoresCpu === true || nodes.allow?.length === 1);
}

function add(totals: Map<number, number>, key: number, amount: number): void {
  totals.set(key, (totals.get(key) ?? 0) + amount);
}

// `nodes` must not be empty.
function maxBy(nodes: readonly QueueNode[], measure: (node: QueueNode) => number): QueueNode {
  return nodes.reduce((best, node) => (measure(node) > measure(best) ? node : best));
}
