// Tests the time namespace offsets that keep the clocks of a process continuous on a node with a different
// boot time.
import { clocksOf, laterOffsets, offsetsFrom } from '../../../../../../agent/platform/linux/proc/clocks';

test("computes offsets near zero for a process with the node's clocks, without setting a clock back", () => {
  // The offsets fall by the time between the two calls, in which a busy machine can preempt the test.
  const samples = Array.from({ length: 20 }, () => {
    const startMs = performance.now();
    return { ...offsetsFrom(clocksOf(process.pid)), elapsedMs: performance.now() - startMs };
  });
  const { monotonicUs, boottimeUs } = samples.reduce((one, other) =>
    other.elapsedMs < one.elapsedMs ? other : one,
  );
  for (const offset of [monotonicUs, boottimeUs]) expect(Math.abs(offset)).toBeLessThan(1e6);
  expect(boottimeUs).toBeGreaterThanOrEqual(0);
});

test('keeps the offsets from before the freeze, unless a clock would go backward', () => {
  const before = { monotonicUs: 5, boottimeUs: 7 };
  const slower = { monotonicUs: 4, boottimeUs: 7 };
  const faster = { monotonicUs: 5, boottimeUs: 8 };
  expect(laterOffsets(before, slower)).toBe(before);
  expect(laterOffsets(before, faster)).toBe(faster);
});
