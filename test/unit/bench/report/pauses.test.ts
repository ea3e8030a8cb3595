// Tests reading the pause log, in which the benchmark fixture records every interruption of its execution,
// and deriving a migration's downtime and later stalls from the log.
import {
  readPausesFrom,
  readPauseLogHeader,
  summarizePauses,
  type Pause,
} from '../../../../bench/report/pauses';

const pause = (endMs: number, realMs: number, monotonicMs = realMs): Pause => ({
  endMs,
  realMs,
  monotonicMs,
});

// Encodes pauses in the binary format that bench/fixtures/gap.c writes.
function encodePauseLog(entries: readonly Pause[], first = 0): Buffer {
  const buffer = Buffer.alloc(24 + 24 * 4096);
  [65600, 500, first + entries.length].forEach((value, index) =>
    buffer.writeBigUInt64LE(BigInt(value), 8 * index),
  );
  entries.forEach((entry, index) =>
    [entry.endMs, entry.realMs, entry.monotonicMs].forEach((ms, fieldIndex) =>
      buffer.writeBigUInt64LE(BigInt(ms * 1e6), 24 + 24 * ((first + index) % 4096) + 8 * fieldIndex),
    ),
  );
  return buffer;
}

test('takes the longest pause as the downtime, and a later pause during the migration as the stall', () => {
  const holes = [
    pause(900, 40),
    pause(1100, 80, 30),
    pause(1300, 9),
    pause(1400, 12),
    pause(1604, 5),
    pause(1700, 50),
  ];
  expect(summarizePauses(holes, 1600)).toEqual({
    longestMs: 80,
    secondLongestMs: 50,
    monotonicMs: 30,
    stallMs: 12,
  });
  expect(summarizePauses(holes, 1651)).toMatchObject({ stallMs: 50 });
});

test('reports no downtime without a pause, and no stall without a later pause', () => {
  expect(summarizePauses([], 0)).toEqual({
    longestMs: NaN,
    secondLongestMs: 0,
    monotonicMs: NaN,
    stallMs: 0,
  });
  expect(summarizePauses([pause(10, 5)], 20)).toMatchObject({ longestMs: 5, secondLongestMs: 0, stallMs: 0 });
});

test('reads pauses from a given index, wrapping around the ring buffer', () => {
  const entries = [pause(10, 3, 2), pause(20, 4), pause(30, 5)];
  expect(readPauseLogHeader(encodePauseLog(entries))).toEqual({ pid: 65600, heartbeats: 500, pauseCount: 3 });
  expect(readPauseLogHeader(Buffer.alloc(0))).toEqual({ pid: 0, heartbeats: 0, pauseCount: 0 });
  expect(readPausesFrom(encodePauseLog(entries), 1)).toEqual(entries.slice(1));
  expect(readPausesFrom(encodePauseLog(entries, 4094), 4094)).toEqual(entries);
  expect(readPausesFrom(encodePauseLog(entries, 4094), 4097)).toEqual([]);
});
