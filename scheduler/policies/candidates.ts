// Which of this node's processes may be moved now, and in which order they are tried.
import { isBackingOff, type Backoffs } from '../state/backoff';
import type { PolicyConfig } from '../config/config';
import { fairShare } from '../load/load';
import { estimateDemand } from '../load/local-load';
import type { NodeSample, ProcessSample } from '../load/samples';

/** A process that may be moved now. */
export interface Candidate {
  readonly process: ProcessSample;
  /** Its smoothed CPU use, by which candidates are ranked. */
  readonly smoothedLoad: number;
  /** How many runnable tasks leave with it, at least 1. */
  readonly demand: number;
  /** 1 for the busiest candidate of this node, 2 for the second, and so on. */
  readonly rank: number;
}

export interface CandidateInput {
  readonly node: NodeSample;
  readonly processes: readonly ProcessSample[];
  readonly smoothedLoads: ReadonlyMap<number, number>;
  /** Processes whose last move was refused, by PID. */
  readonly processBackoffs: Backoffs;
  /** PIDs of those that are leaving already. */
  readonly leaving: ReadonlySet<number>;
}

/**
 * The processes that may be moved now, in the order in which they are to be tried: the second busiest first,
 * as MOSIX does, then the busiest. That keeps one hog from touring the cluster.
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

// Of equals the older goes first: the longer a process has run, the longer it will (Harchol-Balter and
// Downey). PIDs break the last tie, so that the order never depends on how /proc was read.
function compareByAge(left: ProcessSample, right: ProcessSample): number {
  return left.arrivedAtMs - right.arrivedAtMs || left.pid - right.pid;
}

/** What keeps a process here now, wherever it might go. */
export type Ineligibility = 'not-migratable' | 'leaving' | 'idle' | 'resident' | 'young' | 'backoff';

/** What keeps a process here now; undefined: nothing. `residencyMs` is how long it stays where it came to. */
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

/** Why a process is not moved now, in a few words that fit after its name; undefined when it may be. */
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
