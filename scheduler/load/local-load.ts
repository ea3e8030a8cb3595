// Tracks the load of the scheduler's own node: the last sample, its filtered values, and corrections for
// processes that have left since the sample.
import { demandOf, meanLoad, runnableShareOf, upperLoad } from './load';
import type { NodeSample, ProcessSample } from './samples';

/** This node's last sample and the values derived from it. All loads are in runnable threads. */
export interface LocalLoad {
  /** Undefined until the first sample. */
  readonly sample: NodeSample | undefined;
  readonly sampledAtMs: number;
  /** The sampled load, minus the processes that have left since the sample. */
  readonly currentRunnable: number;
  /**
   * The previous sample's load, minus departing processes. A rise counts fully only if it lasts for two
   * samples.
   */
  readonly previousRunnable: number;
  /**
   * Smoothed load that rises slowly and falls immediately. The `mosix` policy uses this value to decide
   * whether to migrate a process away.
   */
  readonly meanRunnable: number;
  /**
   * Smoothed load that rises immediately and falls slowly. The `mosix` policy rates targets by this value.
   */
  readonly upperRunnable: number;
  /** The highest CPU time used by any process that may leave, in ms. 0 if no process may leave. */
  readonly exportAgeMs: number;
  /** Sequence number of this node's load report. Increases whenever the report changes. */
  readonly seq: number;
}

/** Returns the state before the first sample. */
export function createLocalLoad(): LocalLoad {
  return {
    sample: undefined,
    sampledAtMs: -Infinity,
    currentRunnable: 0,
    previousRunnable: 0,
    meanRunnable: 0,
    upperRunnable: 0,
    exportAgeMs: 0,
    seq: 0,
  };
}

/**
 * Applies a new sample.
 *
 * @param staying the load before this sample, excluding processes that are leaving
 * @param exportAgeMs the highest CPU time among the newly sampled processes that may leave
 */
export function withLoadSample(
  localLoad: LocalLoad,
  sample: NodeSample,
  staying: number,
  exportAgeMs: number,
  now: number,
): LocalLoad {
  return {
    sample,
    sampledAtMs: now,
    currentRunnable: sample.runnable,
    previousRunnable: staying,
    meanRunnable: meanLoad(localLoad.meanRunnable, sample.runnable),
    upperRunnable: upperLoad(localLoad.upperRunnable, sample.runnable),
    exportAgeMs,
    seq: localLoad.seq + 1,
  };
}

/** Returns a copy with some fields changed. Listing the fields is faster than an object spread. */
export function withLoadChanges(localLoad: LocalLoad, changes: Partial<LocalLoad>): LocalLoad {
  const {
    sample,
    sampledAtMs,
    currentRunnable,
    previousRunnable,
    meanRunnable,
    upperRunnable,
    exportAgeMs,
    seq,
  } = localLoad;
  return Object.assign(
    { sample, sampledAtMs, currentRunnable, previousRunnable, meanRunnable, upperRunnable, exportAgeMs, seq },
    changes,
  );
}

/**
 * Increments the report's sequence number after a change that other nodes should see. Does nothing before the
 * first sample, because no report exists yet.
 *
 * @param extraRunnable load to add to `upperRunnable`, such as that of an arriving process
 */
export function withNextSeq(localLoad: LocalLoad, extraRunnable = 0): LocalLoad {
  return localLoad.sample === undefined
    ? localLoad
    : withLoadChanges(localLoad, {
        upperRunnable: Math.max(0, localLoad.upperRunnable + extraRunnable),
        seq: localLoad.seq + 1,
      });
}

/**
 * Lowers `meanRunnable` after a decision to migrate a process, so that the `mosix` policy does not migrate
 * another process before the effect shows. `demand`, the process's runnable threads, is subtracted from the
 * current load, not from the mean, because a mean that is still rising already understates the load.
 */
export function withReducedMean(localLoad: LocalLoad, demand: number): LocalLoad {
  return withLoadChanges(localLoad, {
    meanRunnable: Math.min(localLoad.meanRunnable, Math.max(0, localLoad.currentRunnable - demand)),
  });
}

/**
 * Subtracts a process that is about to leave from `previousRunnable`, so that the sustained load
 * (`sustainedLoad` in load.ts, which averages a rise with the previous sample) excludes the process.
 */
export function withDepartureDecided(localLoad: LocalLoad, process: ProcessSample | undefined): LocalLoad {
  if (localLoad.sample === undefined || process === undefined) return localLoad;
  return withLoadChanges(localLoad, {
    previousRunnable: Math.max(
      0,
      localLoad.previousRunnable - runnableShareOf(process, localLoad.sample.runnable, localLoad.sample),
    ),
  });
}

/** Subtracts a process that has left or exited from the current load. */
export function withoutProcess(localLoad: LocalLoad, process: ProcessSample | undefined): LocalLoad {
  if (localLoad.sample === undefined || process === undefined) return localLoad;
  const share = runnableShareOf(process, localLoad.sample.runnable, localLoad.sample);
  return withLoadChanges(localLoad, {
    currentRunnable: Math.max(0, localLoad.currentRunnable - share),
    seq: localLoad.seq + 1,
  });
}

/** Returns the load that will remain after the processes selected by `isLeaving` have left. */
export function stayingRunnable(
  localLoad: LocalLoad,
  processes: readonly ProcessSample[],
  isLeaving: (pid: number) => boolean,
): number {
  const { sample } = localLoad;
  if (sample === undefined) return 0;
  const leaving = processes.reduce(
    (sum, process) => sum + (isLeaving(process.pid) ? runnableShareOf(process, sample.runnable, sample) : 0),
    0,
  );
  return Math.max(0, localLoad.currentRunnable - leaving);
}

/**
 * Estimates the number of runnable threads that leave with a process, at least 1. The estimate is never below
 * the process's measured runnable threads, because CPU use understates the demand when something else, such
 * as another virtual machine, takes part of the node's CPUs.
 */
export function estimateDemand(process: ProcessSample, smoothedLoad: number, node: NodeSample): number {
  const used = demandOf(Math.max(smoothedLoad, process.load), node.runnable, node);
  return Math.max(used, process.runnable ?? 0);
}
