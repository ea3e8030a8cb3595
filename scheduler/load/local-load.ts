// This node's own load: as last sampled, and as it must be by now.
import { demandOf, meanLoad, runnableShareOf, upperLoad } from './load';
import type { NodeSample, ProcessSample } from './samples';

/** This node as last sampled, with its filters. All loads are in runnable tasks. */
export interface LocalLoad {
  /** Undefined until the first sample. */
  readonly sample: NodeSample | undefined;
  readonly sampledAtMs: number;
  /** As sampled, less what has left since. */
  readonly currentRunnable: number;
  /** What stayed by the sample before: pressure counts in full only when it lasts for two. */
  readonly previousRunnable: number;
  /** Rises slowly, falls at once: what MOSIX decides by. */
  readonly meanRunnable: number;
  /** Rises at once, falls slowly: what MOSIX tells others. */
  readonly upperRunnable: number;
  /** CPU time of the process that would gain most by leaving, in ms; 0: none may leave. */
  readonly exportAgeMs: number;
  /** Orders our reports; grows with every change of what we tell. */
  readonly seq: number;
}

/** Before the first sample. */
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
 * After a sample; `staying` is what stayed by what was known until now, `exportAgeMs` what may leave by the
 * new sample.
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

/** The same load with other figures; field by field, as in state.ts. */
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
 * After something we tell others has changed, such as a promise of `moreRunnable`. Before the first sample
 * nothing is told.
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
 * After deciding that something leaves: MOSIX's mean shall not ask for the next before the effect shows.
 * Lowered from the last sample, for a mean that still climbs is below the truth anyway.
 */
export function withReducedMean(localLoad: LocalLoad, demand: number): LocalLoad {
  return withLoadChanges(localLoad, {
    meanRunnable: Math.min(localLoad.meanRunnable, Math.max(0, localLoad.currentRunnable - demand)),
  });
}

/** After deciding that a process leaves: what lasted until now lasts without it. */
export function withDepartureDecided(localLoad: LocalLoad, process: ProcessSample | undefined): LocalLoad {
  if (localLoad.sample === undefined || process === undefined) return localLoad;
  return withLoadChanges(localLoad, {
    previousRunnable: Math.max(
      0,
      localLoad.previousRunnable - runnableShareOf(process, localLoad.sample.runnable, localLoad.sample),
    ),
  });
}

/** After a process has left. */
export function withoutProcess(localLoad: LocalLoad, process: ProcessSample | undefined): LocalLoad {
  if (localLoad.sample === undefined || process === undefined) return localLoad;
  const share = runnableShareOf(process, localLoad.sample.runnable, localLoad.sample);
  return withLoadChanges(localLoad, {
    currentRunnable: Math.max(0, localLoad.currentRunnable - share),
    seq: localLoad.seq + 1,
  });
}

/** The runnable tasks that stay when these processes have left. */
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
 * How many runnable tasks a process takes along when it leaves, at least 1. As they were counted, where others have a part
 * of the node's CPUs, such as other virtual machines: what it used says too little then.
 */
export function estimateDemand(process: ProcessSample, smoothedLoad: number, node: NodeSample): number {
  const used = demandOf(Math.max(smoothedLoad, process.load), node.runnable, node);
  return Math.max(used, process.runnable ?? 0);
}
