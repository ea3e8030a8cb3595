// The last defense before the OOM killer. Memory ushering works on the load samples, and so is too slow for a job
// that allocates gigabytes per second. When a node is about to run out of memory, this rule first holds (freezes)
// the growing jobs. The rule then migrates a job or, if no job fits elsewhere, suspends the youngest job to disk.
// agent/scheduling/memory/ drives the rule. See docs/design/suspension.md.
import { mayRunOn, type NodeSets } from '../../proto/node-sets';
import type { PolicyConfig } from '../config/config';
import { memoryReserveBytes } from '../load/memory';
import type { QueueNode } from '../queue/types';

/** Covers the time from a measurement until a hold takes effect on a busy node. */
const REACTION_MS = 150;
const MAX_FLOOR_BYTES = 1 << 30;
/** A job counts as growing for this long after its memory has increased. */
const GROWTH_MS = 1000;
/** A job that has not used a CPU for this long may be waiting for a held job. */
const IDLE_MS = 60_000;
/** A smaller job is only held. The dump would take about as much memory as it releases. */
const MIN_RELIEF_BYTES = 16 << 20;
/** A job that has outgrown one node probably continues to grow. */
const GROWTH_MARGIN = 1.25;

/** A node's memory at one moment. */
export interface MemoryReading {
  readonly freeBytes: number;
  readonly totalBytes: number;
  /** How fast `freeBytes` is falling. Not negative. */
  readonly fallBytesPerMs: number;
}

/** A job on the node. Times are in ms on the caller's clock. */
export interface GuardedJob {
  readonly pid: number;
  readonly startedAtMs: number;
  readonly rssBytes: number;
  /** When the job last grew. A held job would continue to grow, whatever this time is. */
  readonly grewAtMs: number;
  /** When the job last used a CPU. */
  readonly activeAtMs: number;
  readonly isHeld: boolean;
  readonly nodes: NodeSets;
  /** False for some time after a failed attempt. */
  readonly mayMigrate: boolean;
  readonly maySuspend: boolean;
}

/** A way to free memory. */
export type Relief =
  | { readonly kind: 'migrate'; readonly pid: number; readonly target: number }
  | { readonly kind: 'suspend'; readonly pid: number };

export interface GuardInput {
  readonly memory: MemoryReading;
  readonly jobs: readonly GuardedJob[];
  /** The other nodes that accept processes. */
  readonly targets: readonly QueueNode[];
  /** True while an earlier relief is in progress. */
  readonly isRelieving: boolean;
}

export interface GuardDecision {
  /** The jobs that must be frozen. All other jobs may run. */
  readonly held: readonly number[];
  readonly relief?: Relief | undefined;
}

/** Returns the free memory that the guard defends: half the node's reserve, and at most 1 GiB. */
export function memoryFloorBytes(totalBytes: number, config: PolicyConfig): number {
  return Math.min(MAX_FLOOR_BYTES, memoryReserveBytes(totalBytes, config) / 2);
}

/**
 * Returns whether the node is about to run out of memory. A shortage starts when the free memory will fall below
 * the floor before the guard can react again, and ends at twice the floor.
 */
export function isCritical(memory: MemoryReading, wasCritical: boolean, config: PolicyConfig): boolean {
  const floorBytes = memoryFloorBytes(memory.totalBytes, config);
  return memory.freeBytes - REACTION_MS * memory.fallBytesPerMs < (wasCritical ? 2 : 1) * floorBytes;
}

/** Decides what a node does while `isCritical` is true. */
export function guardMemory(input: GuardInput, now: number, config: PolicyConfig): GuardDecision {
  const { memory, isRelieving } = input;
  const jobs = [...input.jobs].sort(
    (left, right) => right.startedAtMs - left.startedAtMs || right.pid - left.pid,
  );
  const isGrowing = ({ isHeld, grewAtMs }: GuardedJob): boolean => isHeld || now - grewAtMs < GROWTH_MS;
  const growing = jobs.filter(isGrowing);
  const steady = jobs.filter((job) => !isGrowing(job));
  const floorBytes = memoryFloorBytes(memory.totalBytes, config);
  const relief =
    findMigration([...growing, ...steady], input.targets) ?? findSuspension(jobs, memory, config);
  const held = growing.map(({ pid }) => pid);
  // A fast job is held early, and may continue if the node turns out to have enough memory.
  if (isRelieving || relief !== undefined)
    return { held, relief: isRelieving || memory.freeBytes >= 2 * floorBytes ? undefined : relief };
  // Holding is now all that is left, and helps only if another job will finish and release its memory.
  const willRelease = steady.some((job) => job.rssBytes >= floorBytes && now - job.activeAtMs < IDLE_MS);
  if (willRelease) return { held };
  return { held: held.slice(0, -1) }; // the oldest growing job continues
}

function findMigration(jobs: readonly GuardedJob[], targets: readonly QueueNode[]): Relief | undefined {
  for (const { pid, rssBytes, nodes, mayMigrate } of jobs) {
    const target = mayMigrate && rssBytes >= MIN_RELIEF_BYTES && roomiest(targets, nodes);
    if (target && target.availableBytes >= GROWTH_MARGIN * rssBytes)
      return { kind: 'migrate', pid, target: target.id };
  }
  return undefined;
}

// A job is suspended only if it can resume on this node once the other jobs have ended. The last job of a node
// therefore always runs, and no job waits for memory that the node cannot provide.
function findSuspension(
  youngestFirst: readonly GuardedJob[],
  { freeBytes, totalBytes }: MemoryReading,
  config: PolicyConfig,
): Relief | undefined {
  const reserveBytes = memoryReserveBytes(totalBytes, config);
  const jobBytes = youngestFirst.reduce((sum, { rssBytes }) => sum + rssBytes, 0);
  // The sum can exceed the node's memory, because a page that forked processes share counts once for each.
  const emptyBytes = Math.min(totalBytes - reserveBytes, jobBytes + Math.min(0, freeBytes - reserveBytes));
  const job = youngestFirst.find(
    ({ rssBytes, maySuspend }) =>
      maySuspend && rssBytes >= MIN_RELIEF_BYTES && resumeBytes(rssBytes, config) <= emptyBytes,
  );
  return job && { kind: 'suspend', pid: job.pid };
}

/** A job that is suspended to disk. */
export interface SuspendedJob {
  readonly pid: number;
  readonly startedAtMs: number;
  readonly rssBytes: number;
  readonly nodes: NodeSets;
}

/** Returns the memory above its reserve that a node needs to resume a job. */
export function resumeBytes(rssBytes: number, config: PolicyConfig): number {
  return rssBytes * config.memoryMargin;
}

/**
 * Gives the free memory to the suspended jobs, oldest first. A job that does not fit yet claims the node with the
 * most memory, so that neither younger nor new jobs can starve the job.
 *
 * @returns the first job that can resume now, if any, and the nodes with the memory that is left for new jobs
 */
export function planResumptions(
  suspended: readonly SuspendedJob[],
  nodes: readonly QueueNode[],
  config: PolicyConfig,
): {
  readonly next: { readonly pid: number; readonly target: number } | undefined;
  readonly nodes: readonly QueueNode[];
} {
  let [next, remaining] = [undefined as { pid: number; target: number } | undefined, nodes];
  for (const job of [...suspended].sort((left, right) => left.startedAtMs - right.startedAtMs)) {
    const neededBytes = resumeBytes(job.rssBytes, config);
    const fits = remaining.filter(({ availableBytes }) => availableBytes >= neededBytes);
    const target =
      roomiest(
        fits.filter(({ hasFreeCpu }) => hasFreeCpu),
        job.nodes,
      ) ?? roomiest(remaining, job.nodes);
    if (target === undefined) continue;
    if (target.availableBytes >= neededBytes) next ??= { pid: job.pid, target: target.id };
    remaining = remaining.map((node) =>
      node === target ? { ...node, availableBytes: node.availableBytes - neededBytes } : node,
    );
  }
  return { next, nodes: remaining };
}

function roomiest(nodes: readonly QueueNode[], sets: NodeSets): QueueNode | undefined {
  return nodes
    .filter(({ id }) => mayRunOn(sets, id))
    .reduce<QueueNode | undefined>(
      (best, node) => (best === undefined || node.availableBytes > best.availableBytes ? node : best),
      undefined,
    );
}
