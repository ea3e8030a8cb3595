// A clock that stops while the agent is stalled (stopped, starved of CPU or suspended). The agent measures
// the silence of other nodes with this clock. A stalled agent receives nothing while messages wait unread, so
// that period must not count against the other nodes. These functions are pure; awake-clock.ts connects them
// to real time.

/** The state of the clock. All times are in milliseconds. */
export interface AwakeTime {
  /** Advances like a monotonic clock, except during stalls. */
  readonly ms: number;
  readonly lastTickMs: number;
  readonly wasLate: boolean;
}

/**
 * An interval between ticks that exceeds this threshold counts as a stall. The agent ticks every second. The
 * simulated agent in test/sim/protocol ticks every 4 s while it has remote processes, and two such intervals
 * must not count as a stall. The timeouts for migrated processes and remote nodes tolerate a clock that
 * counts too little time, but never one that counts too much.
 */
export const STALL_THRESHOLD_MS = 8_000;

/** Creates the clock's state. `now` is a monotonic time in milliseconds. */
export function startAwakeTime(now: number): AwakeTime {
  return { ms: now, lastTickMs: now, wasLate: false };
}

/**
 * Advances the clock to the monotonic time `now`. An interval longer than `STALL_THRESHOLD_MS` does not count
 * at all, so that the agent declares no node dead at the moment of waking up. If consecutive ticks are late,
 * each further late tick counts as `STALL_THRESHOLD_MS`, so that the timeouts of a permanently starved agent
 * still expire.
 */
export function tickAwakeTime({ ms, lastTickMs, wasLate }: AwakeTime, now: number): AwakeTime {
  const elapsedMs = Math.max(0, now - lastTickMs);
  const isLate = elapsedMs > STALL_THRESHOLD_MS;
  const countedMs = !isLate ? elapsedMs : wasLate ? STALL_THRESHOLD_MS : 0;
  return { ms: ms + countedMs, lastTickMs: now, wasLate: isLate };
}
