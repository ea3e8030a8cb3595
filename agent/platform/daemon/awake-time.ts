// How long this agent was awake, by which it judges how long others have been silent: while it stood still
// itself (stopped, starved, suspended) it heard nobody, and what they said waits unread.

/** Time as whoever looks at it regularly has lived it. Times are in ms. */
export interface AwakeTime {
  /** Goes on like the clock, but not while nobody looked. */
  readonly ms: number;
  readonly lastTickMs: number;
  readonly wasLate: boolean;
}

/**
 * The agent looks every second, the model every four while its home has somebody away; two of the longer are
 * no stall yet. Body and host may count less, never more.
 */
export const STALL_THRESHOLD_MS = 8_000;

export function startAwakeTime(now: number): AwakeTime {
  return { ms: now, lastTickMs: now, wasLate: false };
}

/**
 * One more look, at `now` of a monotonic clock. What passed since the last one counts; of a longer time than
 * `LATE_MS` nothing does, so that nobody is given up at the moment of waking; but where one look after the
 * other is late, that much of each, so that somebody starved gives up at last.
 */
export function tickAwakeTime({ ms, lastTickMs, wasLate }: AwakeTime, now: number): AwakeTime {
  const elapsedMs = Math.max(0, now - lastTickMs);
  const isLate = elapsedMs > STALL_THRESHOLD_MS;
  const countedMs = !isLate ? elapsedMs : wasLate ? STALL_THRESHOLD_MS : 0;
  return { ms: ms + countedMs, lastTickMs: now, wasLate: isLate };
}
