// Determines which of this node's processes the scheduler may migrate now, and the order in which to try
// them. Each "process" is a whole process tree.
import { isBackingOff, type Backoffs } from '../state/backoff';
import type { PolicyConfig } from '../config/config';
import { fairShare } from '../load/load';
import { estimateDemand } from '../load/local-load';
import type { NodeSample, ProcessSample } from '../load/samples';

/** A process that may migrate now. */
export interface Candidate {
  readonly process: ProcessSample;
  /** Smoothed CPU use, by which candidates are ranked. */
  readonly smoothedLoad: number;
  /** Number of runnable threads that leave with the process, at least 1. */
  readonly demand: number;
  /** 1 for the busiest candidate of this node, 2 for the second, and so on. */
  readonly rank: number;
}

export interface CandidateInput {
  readonly node: NodeSample;
  readonly processes: readonly ProcessSample[];
  readonly smoothedLoads: ReadonlyMap<number, number>;
  /** Backoff state of processes whose last migration was refused, by PID. */
  readonly processBackoffs: Backoffs;
  /** PIDs of processes that are already migrating or awaiting a reservation. */
  readonly leaving: ReadonlySet<number>;
}

/**
 * Returns the processes that may migrate now, in the order in which to try them. As in MOSIX, the second
 * busiest process comes before the busiest, which keeps a single CPU hog from touring the cluster.
 */
export function chooseCandidates(
  input: CandidateInput,
  now: number,
  config: PolicyConfig,
): readonly Candidate[] {
  const { node, processes, smoothedLoads } = input;
  const ranked = processes
    .filter((process) => ineligibilityOf(process, input, now, config) === undefined)
    .map((process) => ({ process, smoothedLoad: smoothedLoads.get(process.pid) ?? 0 }))
    .sort(
      (left, right) => right.smoothedLoad - left.smoothedLoad || compareByAge(left.process, right.process),
    )
    .map(({ process, smoothedLoad }, index) => ({
      process,
      smoothedLoad,
      demand: estimateDemand(process, smoothedLoad, node),
      rank: index + 1,
    }));
  const [busiest, second, ...rest] = ranked;
  return [second, busiest, ...rest]
    .filter((candidate) => candidate !== undefined)
    .slice(0, config.maxCandidates);
}

// Orders processes by their start or arrival on this node, earliest first, because a process that has run
// longer is likely to keep running longer (Harchol-Balter and Downey). The PID breaks remaining ties, so that
// the result does not depend on the order in which /proc was read.
function compareByAge(left: ProcessSample, right: ProcessSample): number {
  return left.arrivedAtMs - right.arrivedAtMs || left.pid - right.pid;
}

/** A reason why a process cannot migrate now, regardless of the target. */
export type Ineligibility = 'not-migratable' | 'leaving' | 'idle' | 'resident' | 'young' | 'backoff';

/**
 * Returns why a process cannot migrate now, or undefined if it can.
 *
 * @param residencyMs the minimum time that the process must stay after its last migration
 */
export function ineligibilityOf(
  process: ProcessSample,
  { node, smoothedLoads, processBackoffs, leaving }: CandidateInput,
  now: number,
  config: PolicyConfig,
  residencyMs = config.minResidencyMs,
): Ineligibility | undefined {
  const { pid, lastMigratedAtMs } = process;
  if (!process.migratable) return 'not-migratable';
  if (leaving.has(pid)) return 'leaving';
  if ((smoothedLoads.get(pid) ?? 0) < config.minFairShare * fairShare(node.runnable, node)) return 'idle';
  if (lastMigratedAtMs !== undefined && now - lastMigratedAtMs < residencyMs) return 'resident';
  if (now - process.arrivedAtMs < config.minAgeMs) return 'young';
  return isBackingOff(processBackoffs, pid, now) ? 'backoff' : undefined;
}

/**
 * Returns why a process cannot migrate now, as a phrase that follows the process's name, or as the process's
 * own `blockedReason`. Returns undefined if the process can migrate.
 */
export function ineligibleReason(
  process: ProcessSample,
  input: CandidateInput,
  now: number,
  config: PolicyConfig,
  residencyMs = config.minResidencyMs,
): string | undefined {
  switch (ineligibilityOf(process, input, now, config, residencyMs)) {
    case undefined:
      return undefined;
    case 'not-migratable':
      return process.blockedReason ?? 'cannot migrate';
    case 'leaving':
      return 'is already migrating';
    case 'idle':
      return 'uses almost no CPU';
    case 'resident':
      return `arrived less than ${formatSeconds(residencyMs)} s ago`;
    case 'young':
      return `is younger than ${formatSeconds(config.minAgeMs)} s`;
    case 'backoff':
      return 'had a migration refused recently';
  }
}

function formatSeconds(ms: number): string {
  return String(Math.round(ms / 100) / 10);
}
