// Tests the scheduling of the agent's periodic loops. The loops tick in phase with each other, and never
// twice for the same deadline. Also checks the Node.js flags of krgd.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { NODE_FLAGS } from '../../../../../agent/platform/config/node-flags';
import { createLogger } from '../../../../../agent/platform/daemon/log';
import { every, msUntilNextTick } from '../../../../../agent/platform/daemon/ticker';

test('aligns the ticks of loops with different intervals', () => {
  const phases = [1000, 500, 250].map(
    (intervalMs) => (10_010 + msUntilNextTick(10_010, intervalMs, 250)) % intervalMs,
  );
  expect(phases).toEqual([250, 250, 0]);
});

test('neither ticks twice nor drifts if a timer fires early or late', () => {
  expect(msUntilNextTick(10_249.5, 1000, 250)).toBe(1000.5);
  expect(msUntilNextTick(10_250, 1000, 250)).toBe(1000);
  expect(msUntilNextTick(10_310, 1000, 250)).toBe(940);
  expect(msUntilNextTick(100, 1000, 250)).toBe(1150);
});

describe('periodic loops', () => {
  const log = createLogger('n1');
  beforeEach(() => void jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate'] }));
  afterEach(() => void jest.useRealTimers());

  test('share one timer until they are stopped', async () => {
    const ticks = new Map<number, number>();
    const stops = [1000, 500].map((intervalMs) =>
      every(intervalMs, log, () => void ticks.set(intervalMs, (ticks.get(intervalMs) ?? 0) + 1)),
    );
    expect(jest.getTimerCount()).toBe(1);
    await jest.advanceTimersByTimeAsync(10_000);
    expect(ticks.get(1000)).toBeGreaterThanOrEqual(9);
    expect(ticks.get(500)).toBeGreaterThanOrEqual(19);
    stops.forEach((stop) => stop());
    expect(jest.getTimerCount()).toBe(0);
  });

  test('tick once per second while not needed, and at the normal interval when needed again', async () => {
    let [ticks, isNeeded] = [0, false];
    const stop = every(
      100,
      log,
      () => void (ticks += 1),
      () => isNeeded,
    );
    await jest.advanceTimersByTimeAsync(5_000);
    expect(ticks).toBeLessThanOrEqual(6);
    isNeeded = true;
    await jest.advanceTimersByTimeAsync(5_000);
    expect(ticks).toBeGreaterThan(35);
    stop();
  });

  test('use the normal interval right after the tick that has noticed the need', async () => {
    const timesMs: number[] = [];
    const stop = every(
      100,
      log,
      () => void timesMs.push(performance.now()),
      () => timesMs.length > 0,
    );
    await jest.advanceTimersByTimeAsync(3_000);
    stop();
    const [firstMs = NaN, secondMs = NaN] = timesMs;
    expect(secondMs - firstMs).toBeLessThan(200);
  });
});

test('starts krgd with the same Node.js flags as the agents in a lab', () => {
  const [line = ''] = readFileSync(join(__dirname, '../../../../../bin/krgd'), 'utf8').split('\n');
  expect(line).toBe(`#!/usr/bin/env -S node ${NODE_FLAGS.join(' ')}`);
});
