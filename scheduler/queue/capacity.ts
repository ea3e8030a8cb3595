// Decides on which nodes a waiting job fits, given the nodes' load reports and the home node's running jobs.
// See docs/design/queue.md for the reasons behind each rule.
import { mayRunOn } from '../../proto/node-sets';
import type { MemoryHistory } from './memory-history';
import type { Admission, Obstacle, QueuedJob, QueueNode, RunningJob } from './types';

/** Multiplies a measured peak, because the next run may need a little more. */
const PEAK_MARGIN = 1.1;
/** Until a run has finished, the number of a program's jobs on one node may double once in this time. */
const SLOW_START_MS = 1000;
/** If none of a user's running jobs has used CPU time for this long, they may be waiting for a queued job. */
const STALL_MS = 5000;

/** Returns the key under which siblings share a memory estimate. */
export function programOf({ uid, command }: QueuedJob): string {
  return `${uid} ${command}`;
}

interface Siblings {
  peakBytes: number;
  firstStartMs: number;
  readonly countByNode: Map<number, number>;
}

/** A snapshot of the cluster's capacity, for the decisions of one moment. */
export class Capacity {
  private readonly siblings = new Map<string, Siblings>();
  private readonly activeAtMsByUser = new Map<number, number>();
  /** By node, the memory that the running jobs use, and the memory that they are expected to take in addition. */
  private readonly usedBytes = new Map<number, number>();
  private readonly promisedBytes = new Map<number, number>();

  constructor(
    private readonly nodes: readonly QueueNode[],
    running: readonly RunningJob[],
    private readonly history: MemoryHistory,
    private readonly now: number,
  ) {
    for (const run of running) this.count(run);
    for (const { job, node, reportedBytes } of running) {
      add(this.usedBytes, node, reportedBytes);
      add(this.promisedBytes, node, Math.max(0, this.expectedBytes(job) - reportedBytes));
    }
  }

  private count({ job, node, usage, startedAtMs, activeAtMs }: RunningJob): void {
    const siblings = this.siblings.get(programOf(job)) ?? {
      peakBytes: 0,
      firstStartMs: startedAtMs,
      countByNode: new Map<number, number>(),
    };
    siblings.peakBytes = Math.max(siblings.peakBytes, usage.peakBytes);
    siblings.firstStartMs = Math.min(siblings.firstStartMs, startedAtMs);
    add(siblings.countByNode, node, 1);
    this.siblings.set(programOf(job), siblings);
    this.activeAtMsByUser.set(
      job.uid,
      Math.max(activeAtMs, this.activeAtMsByUser.get(job.uid) ?? activeAtMs),
    );
  }

  /**
   * Returns the nodes on which the job may start now, or what the job waits for.
   *
   * @param reservedNode a node whose memory is being freed for another job
   */
  admit(job: QueuedJob, reservedNode?: number): Admission | Obstacle {
    const allowed = this.nodes.filter(({ id }) => mayRunOn(job.nodes, id));
    const idle = allowed.filter(({ hasFreeCpu }) => hasFreeCpu);
    if (idle.length === 0) return { kind: allowed.length === 0 ? 'node' : 'cpu' };
    if (this.mayBeDeadlocked(job))
      return { job, nodes: [maxBy(idle, (node) => this.unclaimedBytes(node)).id], requiredBytes: 0 };
    const requiredBytes = this.requiredBytes(job);
    const roomy = idle.filter(
      (node) => node.id !== reservedNode && this.unclaimedBytes(node) >= requiredBytes,
    );
    if (roomy.length === 0) return { kind: 'memory', requiredBytes };
    const nodes = roomy.map(({ id }) => id).filter((id) => !this.isInSlowStart(job, id));
    return nodes.length === 0 ? { kind: 'siblings' } : { job, nodes, requiredBytes };
  }

  /** Returns a node on which the job would fit once the running jobs there have ended, if there is such a node. */
  nodeToReserveFor(job: QueuedJob): number | undefined {
    const node = this.largestNodeFor(job);
    return this.emptyBytes(node) >= this.requiredBytes(job) ? node.id : undefined;
  }

  private expectedBytes(job: QueuedJob): number {
    if (job.declaredBytes > 0) return job.declaredBytes;
    const program = programOf(job);
    return (
      PEAK_MARGIN * Math.max(this.history.peakOf(program) ?? 0, this.siblings.get(program)?.peakBytes ?? 0)
    );
  }

  // An estimate must not make a job wait forever, so at worst the job gets the largest node to itself.
  private requiredBytes(job: QueuedJob): number {
    if (job.declaredBytes > 0) return job.declaredBytes;
    return Math.max(0, Math.min(this.expectedBytes(job), this.emptyBytes(this.largestNodeFor(job))));
  }

  private largestNodeFor(job: QueuedJob): QueueNode {
    return maxBy(
      this.nodes.filter(({ id }) => mayRunOn(job.nodes, id)),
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

  private mayBeDeadlocked({ uid, isNested, hasPipe }: QueuedJob): boolean {
    return (isNested || hasPipe) && this.now - (this.activeAtMsByUser.get(uid) ?? this.now) >= STALL_MS;
  }

  private isInSlowStart(job: QueuedJob, node: number): boolean {
    const siblings = this.siblings.get(programOf(job));
    if (siblings === undefined || job.declaredBytes > 0 || this.history.peakOf(programOf(job)) !== undefined)
      return false;
    const doublings = Math.floor((this.now - siblings.firstStartMs) / SLOW_START_MS);
    return (siblings.countByNode.get(node) ?? 0) >= 2 ** doublings;
  }
}

function add(totals: Map<number, number>, key: number, amount: number): void {
  totals.set(key, (totals.get(key) ?? 0) + amount);
}

// `nodes` must not be empty.
function maxBy(nodes: readonly QueueNode[], measure: (node: QueueNode) => number): QueueNode {
  return nodes.reduce((best, node) => (measure(node) > measure(best) ? node : best));
}
