// Decides on which nodes a waiting job finds enough free GPUs. The result is a forecast: the node that has the
// GPUs makes the binding allocation. See docs/design/gpus-and-labels.md.
import { mayRunOn } from '../../proto/node-sets';
import type { QueuedJob, QueueNode, RunningJob } from './types';

/** A load report may lack the jobs that have started within this time. At worst, a job counts twice meanwhile. */
const REPORT_DELAY_MS = 1500;

/** The free GPUs of one moment. Call `restrict` for the waiting jobs in their order. */
export class GpuCapacity {
  private readonly nodes: { readonly id: number; readonly total: number; free: number }[];

  constructor(nodes: readonly QueueNode[], running: Iterable<RunningJob>, now: number) {
    const holders = [...running].filter(({ job }) => job.gpus !== undefined);
    const heldSince = (id: number, sinceMs: number): number =>
      holders
        .filter(({ node, startedAtMs }) => node === id && startedAtMs > sinceMs)
        .reduce((sum, { job }) => sum + (job.gpus ?? 0), 0);
    this.nodes = nodes.map(({ id, gpus = 0, gpusInUse = 0 }) => ({
      id,
      total: gpus,
      free: gpus - Math.max(gpusInUse + heldSince(id, now - REPORT_DELAY_MS), heldSince(id, -Infinity)),
    }));
  }

  /**
   * Returns the job with its nodes narrowed to those with enough free GPUs, or undefined if the job must wait for
   * GPUs. A waiting job keeps the free GPUs of its most promising node from later jobs, because small jobs could
   * otherwise starve a large job.
   */
  restrict(job: QueuedJob): QueuedJob | undefined {
    const { gpus: wanted = 0 } = job;
    if (wanted === 0) return job;
    const candidates = this.nodes.filter(({ id, total }) => total >= wanted && mayRunOn(job.nodes, id));
    const allow = candidates.filter(({ free }) => free >= wanted).map(({ id }) => id);
    const [promising] = candidates.sort((left, right) => right.free - left.free);
    if (allow.length > 0 || promising === undefined) return { ...job, nodes: { allow } };
    promising.free = 0;
    return undefined;
  }
}
