// Tests that background work waits for the downtime of migrations, and that the wait is bounded.
import {
  afterDowntimes,
  endDowntime,
  expectDowntime,
  GRACE_MS,
  MAX_POSTPONEMENT_MS,
} from '../../../../../agent/platform/daemon/downtime';
import { createLogger } from '../../../../../agent/platform/daemon/log';
import { every } from '../../../../../agent/platform/daemon/ticker';

beforeEach(() => void jest.useFakeTimers());
afterEach(async () => {
  await jest.runAllTimersAsync();
  jest.useRealTimers();
});

// Returns the time on the fake clock for which `afterDowntimes` waits.
async function measureWaitMs(): Promise<number> {
  const startMs = Date.now();
  const waiting = afterDowntimes().then(() => Date.now() - startMs);
  await jest.runAllTimersAsync();
  return waiting;
}

test('waits for the last of several downtimes', async () => {
  for (const pid of [1, 2]) {
    expectDowntime(pid);
    setTimeout(() => endDowntime(pid), 40 * pid);
  }
  expect(await measureWaitMs()).toBe(80 + GRACE_MS);
});

test('is not starved by migrations that overlap and never end', async () => {
  expectDowntime(1);
  for (let pid = 2; pid < 20; pid++) setTimeout(() => [1, pid].forEach(expectDowntime), 100 * pid);
  expect(await measureWaitMs()).toBe(MAX_POSTPONEMENT_MS + GRACE_MS);
});

test('postpones the slow periodic tasks, except a task that is stopped meanwhile', async () => {
  const [fast, slow, stopped] = [jest.fn(), jest.fn(), jest.fn()];
  const log = createLogger('n1');
  const stops = [every(1000, log, stopped), every(1000, log, slow), every(50, log, fast)];
  try {
    while (slow.mock.calls.length === 0) await jest.advanceTimersToNextTimerAsync();
    await jest.advanceTimersByTimeAsync(990);
    jest.clearAllMocks();
    expectDowntime(1);
    await jest.advanceTimersByTimeAsync(100);
    expect([fast.mock.calls.length, slow.mock.calls.length]).toEqual([2, 0]);
    stops[0]?.();
    endDowntime(1);
    await jest.advanceTimersByTimeAsync(GRACE_MS + 1);
    expect([slow.mock.calls.length, stopped.mock.calls.length]).toEqual([1, 0]);
  } finally {
    for (const stop of stops) stop();
  }
});
