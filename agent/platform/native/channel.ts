// What of a unit is joined to the outside: the words of docs/native-protocol.md for it.

import type { ProcFd } from '../linux/proc/proc';

/** A descriptor of one member. `pid` is the member's cluster PID. */
export interface ProcessFd {
  readonly pid: number;
  readonly fd: ProcFd;
}

export type ChannelKind = 'pipe' | 'sock' | 'tty' | 'file';

export type Direction = 'in' | 'out' | 'io';

/**
 * One thing joined to the outside; `key` is CRIU's name of it (`pipe:[1]`, `unix[2]`, `tty[8803:1a]`,
 * `file[1f:2b]`) when it is dumped.
 */
export interface ChannelPlan {
  readonly id: number;
  readonly kind: ChannelKind;
  readonly direction: Direction;
  readonly fd: number;
  readonly pid: number;
  readonly key: string;
  /**
   * CRIU's name of it at restore: where both ends of one pipe are channels, the images give the writing end
   * another.
   */
  readonly restoreKey: string;
  readonly path: string;
  /**
   * Processes outside the unit hold the same end: what is read here is missing there, what is written mixes
   * with theirs.
   */
  readonly shared: boolean;
}
