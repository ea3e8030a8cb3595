// What a victim noted of its own holes, and which of them are what of a move. Pure.

export interface Pause {
  /** Milliseconds since 1970, at its end. */
  readonly endMs: number;
  readonly realMs: number;
  /** As the program's CLOCK_MONOTONIC shows it: CRIU lets that one go on from the dump. */
  readonly monotonicMs: number;
}

/** The holes around one move. */
export interface PauseSummary {
  /** The gap: the longest of all. */
  readonly longestMs: number;
  readonly secondLongestMs: number;
  readonly monotonicMs: number;
  /** The longest of those that began after the gap and before `moved`; 0 when there was none. */
  readonly stallMs: number;
}

/** bench/fixtures/gap.c */
const RING_SIZE = 4096;
const HEADER_BYTES = 24;
const PAUSE_BYTES = 24;

/** The notes of a victim; nothing but zeros while it has not begun to write them. */
export function readPauseLogHeader(pauseLog: Buffer): {
  readonly pid: number;
  readonly heartbeats: number;
  readonly pauseCount: number;
} {
  if (pauseLog.length < HEADER_BYTES) return { pid: 0, heartbeats: 0, pauseCount: 0 };
  const [pid = 0, heartbeats = 0, pauseCount = 0] = [0, 8, 16].map((position) =>
    Number(pauseLog.readBigUInt64LE(position)),
  );
  return { pid, heartbeats, pauseCount };
}

/** The holes from number `first` on; of more than the ring holds, the last. */
export function readPausesFrom(pauseLog: Buffer, first: number): Pause[] {
  const { pauseCount } = readPauseLogHeader(pauseLog);
  const start = Math.max(first, pauseCount - RING_SIZE);
  return Array.from({ length: Math.max(0, pauseCount - start) }, (_, index) => {
    const position = HEADER_BYTES + PAUSE_BYTES * ((start + index) % RING_SIZE);
    const ms = (offset: number): number => Number(pauseLog.readBigUInt64LE(position + offset)) / 1e6;
    return { endMs: ms(0), realMs: ms(8), monotonicMs: ms(16) };
  });
}

/**
 * Which is the gap, and which came after it; `movedMs`: since 1970, when all of the move, the memory
 * included, was over.
 */
export function summarizePauses(pauses: readonly Pause[], finishedAtMs: number): PauseSummary {
  const [downtime, second] = [...pauses].sort((left, right) => right.realMs - left.realMs);
  const after = pauses.filter(
    (pause) =>
      downtime !== undefined && pause.endMs > downtime.endMs && pause.endMs - pause.realMs < finishedAtMs,
  );
  return {
    longestMs: downtime?.realMs ?? NaN,
    secondLongestMs: second?.realMs ?? 0,
    monotonicMs: downtime?.monotonicMs ?? NaN,
    stallMs: Math.max(0, ...after.map((pause) => pause.realMs)),
  };
}
