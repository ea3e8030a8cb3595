// Keeps the kernel's PID cursor (ns_last_pid) inside the PID range of this node. Each node has its own range,
// so a PID is unique in the cluster and identifies the home node, where the process started. The cursor is
// polled more often as the fork rate rises. See docs/design/pids-and-proc.md.
import { release } from 'node:os';
import type { PidRange } from '../../../proto';
import type { Logger } from '../daemon/log';
import { every } from '../daemon/ticker';
import { readLastPid, readPidMax, writeLastPid, writePidMax } from './proc/machine';

const IDLE_INTERVAL_MS = 1000; // shares a wakeup with the agent's other periodic tasks
const MIN_INTERVAL_MS = 5;
const SAFETY_FACTOR = 4; // tolerated increase of the fork rate between polls

/** The cursor's value at one poll, and the monotonic time of the poll. */
export interface CursorSample {
  readonly cursor: number;
  readonly atMs: number;
}

/** The result of a poll: the new cursor value, if any, and the delay until the next poll. */
export interface CursorDecision {
  readonly newCursor: number | undefined;
  readonly waitMs: number;
}

/**
 * Decides whether to reset the cursor and when to poll again. The cursor is reset whenever it leaves the
 * lower half of the range. That keeps about 16,000 PIDs free for a fork storm that starts just after a poll.
 * One CPU can consume 38,000 PIDs per second, so pid_max is the last defense (see `wantedPidMax`).
 *
 * Once a storm is seen, the delay is short enough that the cursor cannot reach the end of the range, even at
 * four times the measured rate. The delay is never below `MIN_INTERVAL_MS`, however.
 */
export function decideCursor(
  previous: CursorSample | undefined,
  now: CursorSample,
  range: PidRange,
): CursorDecision {
  const { cursor } = now;
  const isInside = cursor >= range.low && cursor <= range.high;
  const newCursor = isInside && range.high - cursor >= (range.high - range.low) / 2 ? undefined : range.low;
  const used = previous === undefined ? 0 : Math.max(0, (isInside ? cursor : range.high) - previous.cursor);
  const perMs = used / Math.max(1, now.atMs - (previous?.atMs ?? 0));
  const remaining = range.high - (newCursor ?? cursor);
  const waitMs = perMs === 0 ? IDLE_INTERVAL_MS : remaining / (SAFETY_FACTOR * perMs);
  return { newCursor, waitMs: Math.max(MIN_INTERVAL_MS, Math.min(IDLE_INTERVAL_MS, waitMs)) };
}

/**
 * Whether the kernel release has a separate pid_max for each PID namespace (Linux 6.14). On older kernels,
 * pid_max is global and is left to the administrator. The global value must stay at its maximum, so that
 * processes from any node can be restored here.
 */
export function hasPerNamespacePidMax(kernel: string): boolean {
  const [major = 0, minor = 0] = kernel.split('.').map(Number);
  return major > 6 || (major === 6 && minor >= 14);
}

/**
 * Returns the value to write to pid_max, or undefined if no change is needed. A per-namespace pid_max is set
 * to the end of the range, so that an overflow between polls wraps to low PIDs instead of entering another
 * range. Processes with such low PIDs cannot migrate, and the cluster shows them under alias PIDs.
 */
export function wantedPidMax(range: PidRange, isPerNamespace: boolean, current: number): number | undefined {
  return isPerNamespace && current !== range.high + 1 ? range.high + 1 : undefined;
}

/**
 * Returns the longest subrange that contains none of the `taken` PIDs. Returns the whole range if that
 * subrange is shorter than one eighth of the range.
 */
export function largestFreeRange(range: PidRange, taken: readonly number[]): PidRange {
  const boundaries = [
    range.low - 1,
    ...taken.filter((pid) => pid >= range.low && pid <= range.high).sort((left, right) => left - right),
    range.high + 1,
  ];
  const parts = boundaries
    .slice(1)
    .map((boundary, index) => ({ low: (boundaries[index] ?? 0) + 1, high: boundary - 1 }));
  const longest = parts.reduce((best, part) => (part.high - part.low > best.high - best.low ? part : best));
  return longest.high - longest.low >= (range.high - range.low) / 8 ? longest : range;
}

/** Polls and resets the cursor of the agent's PID namespace. */
export class PidCursor {
  private previous: CursorSample | undefined;
  private avoided: readonly number[] = [];
  private activeRange: PidRange;
  private timer: NodeJS.Timeout | undefined; // extra polls while the fork rate is high

  constructor(
    private readonly range: PidRange,
    private readonly log: Logger,
  ) {
    this.activeRange = range;
  }

  /** Sets pid_max and the cursor, and starts polling. */
  start(): void {
    try {
      const limit = wantedPidMax(this.range, hasPerNamespacePidMax(release()), readPidMax());
      if (limit !== undefined) writePidMax(limit);
    } catch (error) {
      this.log.error({ error: String(error) }, 'cannot set the maximum PID of this node');
    }
    this.poll();
    every(IDLE_INTERVAL_MS, this.log, () => this.poll());
  }

  /** Keeps the kernel from assigning the given PIDs, provided that a large enough subrange remains. */
  avoid(pids: readonly number[]): void {
    if (pids.length === 0) return;
    this.avoided = [...this.avoided, ...pids];
    this.activeRange = largestFreeRange(this.range, this.avoided);
    this.poll();
  }

  /** Allows PIDs that were passed to `avoid` to be assigned again. */
  release(pids: readonly number[]): void {
    const released = new Set(pids);
    this.avoided = this.avoided.filter((pid) => !released.has(pid));
    this.activeRange = largestFreeRange(this.range, this.avoided);
  }

  private poll(): void {
    let waitMs = IDLE_INTERVAL_MS;
    try {
      const now = { cursor: readLastPid(), atMs: performance.now() };
      const decision = decideCursor(this.previous, now, this.activeRange);
      if (decision.newCursor !== undefined) writeLastPid(decision.newCursor);
      this.previous = { cursor: decision.newCursor ?? now.cursor, atMs: now.atMs };
      waitMs = decision.waitMs;
    } catch (error) {
      this.log.error(
        { error: String(error) },
        "cannot keep the PID cursor in this node's range; new processes may not be migratable",
      );
    }
    clearTimeout(this.timer);
    if (waitMs < IDLE_INTERVAL_MS) this.timer = setTimeout(() => this.poll(), waitMs).unref();
  }
}
