// What nodes ask each other: to take something in, to give something away, and where a program is to be born.
import type { Capacity } from '../load/samples';

/** What a process to be moved or born weighs. */
export interface ResourceRequest {
  readonly purpose: 'move' | 'launch';
  /** 0 for a birth whose PID is not known yet. */
  readonly pid: number;
  /** Runnable tasks that come with it. */
  readonly demand: number;
  readonly rssBytes: number;
  /**
   * Runnable tasks, promised ones included, that the target may have before it comes, at most, for it to pay.
   * Infinity: any.
   */
  readonly limitRunnable: number;
}

/** What an idle node says of itself when it asks for work. */
export interface IdleNodeReport extends Capacity {
  readonly runnable: number;
  readonly freeMemoryBytes: number;
}

/** A program that is about to start. */
export interface PlacementSpec {
  /** `auto`: here unless all CPUs are taken; `best`: wherever it would run fastest. */
  readonly mode: 'best' | 'auto';
  readonly rssBytes: number;
  /** The PID it will have, if that is known. */
  readonly pid?: number | undefined;
  readonly allow?: readonly number[] | undefined;
  readonly deny?: readonly number[] | undefined;
}
