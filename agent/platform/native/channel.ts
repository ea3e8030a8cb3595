// Describes channels. A channel is a pipe, socket, terminal or shared file that connects a
// migrating process tree to the outside, and that krg relays between the tree's home node and the remote
// node. See docs/design/streams-and-signals.md and docs/reference/native-protocol.md.

import type { ProcFd } from '../linux/proc/proc';

/** The wire protocol allows channel IDs from 0 to 63. */
export const MAX_CHANNELS = 64;

/** A descriptor of one process of the tree. `pid` is the cluster-wide PID. */
export interface ProcessFd {
  readonly pid: number;
  readonly fd: ProcFd;
}

export type ChannelKind = 'pipe' | 'sock' | 'tty' | 'file';

export type Direction = 'in' | 'out' | 'io';

/**
 * One channel. `key` is CRIU's name for the underlying object in the dump, such as `pipe:[1]`, `unix[2]`,
 * `tty[8803:1a]` or `file[1f:2b]`.
 */
export interface ChannelPlan {
  readonly id: number;
  readonly kind: ChannelKind;
  readonly direction: Direction;
  readonly fd: number;
  readonly pid: number;
  readonly key: string;
  /**
   * CRIU's name for the object at restore. Differs from `key` only if both ends of one pipe are channels, in
   * which case the write end is renamed in the images.
   */
  readonly restoreKey: string;
  readonly path: string;
  /**
   * Whether processes outside the tree hold the same end. Input that the tree reads is then lost to those
   * processes, and the tree's output interleaves with theirs.
   */
  readonly shared: boolean;
}
