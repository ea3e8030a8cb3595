// Keeps the kernel's PID cursor inside this node's native range, so that every PID tells its home. The faster
// PIDs are used, the sooner it looks again.
import { release } from 'node:os';
import type { PidRange } from '../../../proto';
import type { Logger } from '../daemon/log';
import { every } from '../daemon/ticker';
import { readLastPid, readPidMax, writeLastPid, writePidMax } from './proc/machine';

const IDLE_INTERVAL_MS = 1000; // in step with all loops of the agent
const MIN_INTERVAL_MS = 5;
const SAFETY_FACTOR = 4; // PIDs may be used this many times faster than between the last two looks

/** The cursor at one look, and when that was (monotonic). */
export interface CursorSample {
  readonly cursor: number;
  readonly atMs: number;
}

/** What a look leads to: the cursor to set, if any, and when to look again. */
export interface CursorDecision {
  readonly newCursor: number | undefined;
  readonly waitMs: number;
}

/**
 * Half the range is kept free for a storm that begins just after a look: 16,000 PIDs within a second (one
 * processor that does nothing else can use 38,000; behind the end is the fence). Once one is seen, the cursor
 * cannot reach the end before the next look even at four times its pace.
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
 * Whether pid_max belongs to each PID namespace; before, it is the machine's, bodies of all nodes need it at
 * its highest, and it is its owner's to set.
 */
export function hasPerNamespacePidMax(kernel: string): boolean {
  const [major = 0, minor = 0] = kernel.split('.').map(Number);
  return major > 6 || (major === 6 && minor >= 14);
}

/**
 * What pid_max has to be set to, or undefined when it may stay. Where it is the node's own it is the fence:
 * what runs past it before anybody looks gets low PIDs, which are nobody else's, cannot move, and are shown
 * under aliases.
 */
export function wantedPidMax(range: PidRange, isPerNamespace: boolean, current: number): number | undefined {
  return isPerNamespace && current !== range.high + 1 ? range.high + 1 : undefined;
}

/** The longest part of the range without any of these PIDs; the range where that leaves hardly any. */
export function largestFreeRange(range: PidRange, taken: readonly number[]): PidRange {
  const boundaries = [
    range.low - 1,
    ...taken
      .filter((pid) => pid >= range.low && pid <= range.high)
      .sort((remaining, right) => remaining - right),
    range.high + 1,
  ];
  const parts = boundaries
    .slice(1)
    .map((boundary, index) => ({ low: (boundaries[index] ?? 0) + 1, high: boundary - 1 }));
  const longest = parts.reduce((best, part) => (part.high - part.low > best.high - best.low ? part : best));
  return longest.high - longest.low >= (range.high - range.low) / 8 ? longest : range;
}

export class PidCursor {
  private previous: CursorSample | undefined;
  private avoided: readonly number[] = [];
  private activeRange: PidRange;
  private timer: NodeJS.Timeout | undefined; // while PIDs go fast

  constructor(
    private readonly range: PidRange,
    private readonly log: Logger,
  ) {
    this.activeRange = range;
  }

  /** Sets the cursor now and looks after it from then on. */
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

  /** From now on none of these is given out, as long as the rest of the range is of any use. */
  avoid(pids: readonly number[]): void {
    if (pids.length === 0) return;
    this.avoided = [...this.avoided, ...pids];
    this.activeRange = largestFreeRange(this.range, this.avoided);
    this.poll();
  }

  /** These are good again. */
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
