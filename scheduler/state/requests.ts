// The payloads of the scheduler's requests: reserving capacity on another node, stealing work from another
// node, and placing a new program.
import type { ProgramEstimate } from '../load/program-lifetimes';
import type { Capacity } from '../load/samples';

/** The resources that a migrating process or a new program needs on the target. */
export interface ResourceRequest {
  readonly purpose: 'move' | 'launch';
  /** 0 for a new program whose PID is not known yet. */
  readonly pid: number;
  /** Number of runnable threads that the process adds to the target. */
  readonly demand: number;
  readonly rssBytes: number;
  /**
   * The highest load, including reservations, that the target may have before the arrival for the transfer to
   * pay off. Infinity means no limit.
   */
  readonly limitRunnable: number;
}

/** The capacity and load that an idle node reports when it requests work. */
export interface IdleNodeReport extends Capacity {
  readonly runnable: number;
  readonly freeMemoryBytes: number;
}

/** A program that is about to start. */
export interface PlacementSpec {
  /**
   * Under the `balance` policy, `auto` starts the program locally unless all CPUs are busy, and `best` starts
   * the program wherever it would run fastest. Under every policy, `queue` starts the program only on a free CPU.
   */
  readonly mode: 'best' | 'auto' | 'queue';
  /** With `queue`: the program needs only memory, and no free CPU. */
  readonly ignoresCpu?: boolean;
  readonly rssBytes: number;
  /** Undefined for an unknown program, which counts as long enough to repay any latency. */
  readonly estimate?: ProgramEstimate | undefined;
  /** The program's future PID, if known. */
  readonly pid?: number | undefined;
  readonly allow?: readonly number[] | undefined;
  readonly deny?: readonly number[] | undefined;
}
