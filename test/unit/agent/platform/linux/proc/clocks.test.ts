// The clocks of a unit on a node that was started at another time.
import { clocksOf, laterOffsets, offsetsFrom } from '../../../../../../agent/platform/linux/proc/clocks';

test('who sees the same clocks has no offsets; none of its clocks ever goes back', () => {
  const { monotonicUs, boottimeUs } = offsetsFrom(clocksOf(process.pid));
  for (const offset of [monotonicUs, boottimeUs]) expect(Math.abs(offset)).toBeLessThan(1e6);
  expect(boottimeUs).toBeGreaterThanOrEqual(0);
});

test('the offsets from before the freeze hold, unless a clock would be behind with them', () => {
  const before = { monotonicUs: 5, boottimeUs: 7 };
  const slower = { monotonicUs: 4, boottimeUs: 7 };
  const faster = { monotonicUs: 5, boottimeUs: 8 };
  expect(laterOffsets(before, slower)).toBe(before);
  expect(laterOffsets(before, faster)).toBe(faster);
});
