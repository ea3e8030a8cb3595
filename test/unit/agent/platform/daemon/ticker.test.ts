// When loops tick: in step with each other, and never twice for one moment.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { NODE_FLAGS } from '../../../../../agent/platform/config/node-flags';
import { createLogger } from '../../../../../agent/platform/daemon/log';
import { every, msUntilNextTick } from '../../../../../agent/platform/daemon/ticker';

test('loops of different periods tick at the same moments', () => {
  const phases = [1000, 500, 250].map(
    (intervalMs) => (10_010 + msUntilNextTick(10_010, intervalMs, 250)) % intervalMs,
  );
  expect(phases).toEqual([250, 250, 0]);
});

test('a timer that fires early or late does not make it tick twice, nor drift', () => {
  expect(msUntilNextTick(10_249.5, 1000, 250)).toBe(1000.5);
  expect(msUntilNextTick(10_250, 1000, 250)).toBe(1000);
  expect(msUntilNextTick(10_310, 1000, 250)).toBe(940);
  expect(msUntilNextTick(100, 1000, 250)).toBe(1150);
});

describe('loops', () => {
  const log = createLogger('n1');
  beforeEach(() => void jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate'] }));
  afterEach(() => void jest.useRealTimers());

  test('all that are due tick by one timer, until they are stopped', async () => {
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

  test('one that is not needed ticks once a second, and is back at its pace when it is', async () => {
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
});

test('krgd runs as agents in a lab do', () => {
  const [line = ''] = readFileSync(join(__dirname, '../../../../../bin/krgd'), 'utf8').split('\n');
  expect(line).toBe(`#!/usr/bin/env -S node ${NODE_FLAGS.join(' ')}`);
});
