// Parses the pause log of a benchmark fixture (bench/fixtures/gap.c), and classifies the pauses around a
// migration as downtime or later stalls. A pause is an interval in which the fixture did not run. Does no
// I/O.

export interface Pause {
  /** The end of the pause, in milliseconds since the Unix epoch. */
  readonly endMs: number;
  readonly realMs: number;
  /**
   * The length according to the fixture's CLOCK_MONOTONIC. This understates downtime, because CRIU makes that
   * clock continue from the moment of the dump.
   */
  readonly monotonicMs: number;
}

/** A summary of the pauses around one migration. */
export interface PauseSummary {
  /** The longest pause, which is taken as the downtime. */
  readonly longestMs: number;
  readonly secondLongestMs: number;
  readonly monotonicMs: number;
  /**
   * The longest pause that began after the downtime and before the migration finished; 0 if there was none.
   */
  readonly stallMs: number;
}

/** The layout of the pause log. Must match bench/fixtures/gap.c. */
const RING_SIZE = 4096;
const HEADER_BYTES = 24;
const PAUSE_BYTES = 24;

/** Parses the header of a pause log. All fields are zero until the fixture has written the header. */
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

/**
 * Returns the logged pauses, starting at index `first`. If the ring buffer has overflowed, returns only the
 * most recent RING_SIZE pauses.
 */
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
 * Identifies the downtime and the stalls that followed the downtime. `finishedAtMs` is the time, in ms since
 * the Unix epoch, at which the migration finished, including the memory transfer.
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
