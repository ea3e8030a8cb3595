// Tests the estimate of how long a thread has slept, based on when the thread last ran on a CPU.
import type { ThreadTimes } from '../../../../../agent/platform/linux/proc/threads';
import { SleepTimes } from '../../../../../agent/platform/linux/sleep-times';

const recordPoll = (
  sleepTimes: SleepTimes,
  nowMs: number,
  ...threads: { tid: number; runs: number }[]
): void => {
  sleepTimes.record(
    threads.map((thread) => ({ ...thread, cpuNs: 0, waitNs: 0 })),
    nowMs,
  );
  sleepTimes.endRound();
};

const times = (tid: number, runs: number, cpuNs = 0): ThreadTimes => ({ tid, runs, cpuNs, waitNs: 0 });

test('counts the sleep from the first poll after which the thread has not run', () => {
  const sleepTimes = new SleepTimes();
  recordPoll(sleepTimes, 0, { tid: 5, runs: 1 });
  recordPoll(sleepTimes, 1000, { tid: 5, runs: 2 });
  recordPoll(sleepTimes, 2000, { tid: 5, runs: 2 });
  sleepTimes.confirm(times(5, 2), 2);
  expect(sleepTimes.asleepMs(5, 3, 2500)).toBe(1500);
});

test('counts no uncertain time for a thread that has woken up, is new, or was missing from a poll', () => {
  const sleepTimes = new SleepTimes();
  recordPoll(sleepTimes, 0, { tid: 5, runs: 1 });
  sleepTimes.confirm(times(5, 1), 1);
  expect(sleepTimes.asleepMs(5, 3, 2500)).toBe(0);
  expect(sleepTimes.asleepMs(6, 1, 2500)).toBe(0);
  recordPoll(sleepTimes, 1000);
  recordPoll(sleepTimes, 2000, { tid: 5, runs: 1 });
  sleepTimes.confirm(times(5, 1), 1);
  expect(sleepTimes.asleepMs(5, 2, 2500)).toBe(500);
});

test('does not count the time in which a thread computed without being preempted', () => {
  const sleepTimes = new SleepTimes();
  recordPoll(sleepTimes, 0, { tid: 5, runs: 1 });
  sleepTimes.confirm(times(5, 1, 900e6), 1);
  expect(sleepTimes.asleepMs(5, 2, 950)).toBe(0);
});

test('counts the sleep from a sample between two polls', () => {
  const sleepTimes = new SleepTimes();
  sleepTimes.observe(times(5, 1), 10);
  recordPoll(sleepTimes, 1000, { tid: 5, runs: 1 });
  sleepTimes.confirm(times(5, 1), 1);
  expect(sleepTimes.asleepMs(5, 2, 1500)).toBe(1490);
});

test('remembers the call behind restart_syscall while the arguments match and the thread exists', () => {
  const sleepTimes = new SleepTimes();
  const sleep = { call: { number: 230, args: [1n, 0n, 66n] }, startMs: 300 };
  const restartCall = { number: 219, args: [1n, 0n, 66n] };
  sleepTimes.recordInterrupted(5, sleep);
  recordPoll(sleepTimes, 1000, { tid: 5, runs: 1 });
  expect(sleepTimes.interruptedCall(5, restartCall)).toEqual(sleep);
  expect(sleepTimes.interruptedCall(5, { ...restartCall, args: [1n, 0n, 67n] })).toBeUndefined();
  expect(sleepTimes.interruptedCall(5, sleep.call)).toBeUndefined();
  expect(sleepTimes.interruptedCall(6, restartCall)).toBeUndefined();
  recordPoll(sleepTimes, 2000);
  expect(sleepTimes.interruptedCall(5, restartCall)).toBeUndefined();
});

test.each([
  ['takes a measurement that exceeds the sampled time', 1700, 1700],
  ['keeps the sampled time if the measurement is shorter', 400, 1000],
  ['ignores a measurement that the samples contradict', 60_000, 1000],
])('%s', (_, measuredMs, expectedMs) => {
  const sleepTimes = new SleepTimes();
  recordPoll(sleepTimes, 1000, { tid: 5, runs: 1 });
  sleepTimes.backdate(times(5, 1), measuredMs, 2000);
  recordPoll(sleepTimes, 2000, { tid: 5, runs: 1 });
  sleepTimes.confirm(times(5, 1), 1);
  expect(sleepTimes.asleepMs(5, 2, 2000)).toBe(expectedMs);
});

test('discards the measurement of a thread that has run since', () => {
  const sleepTimes = new SleepTimes();
  sleepTimes.backdate(times(5, 1), 700, 2000);
  sleepTimes.confirm(times(5, 2), 2);
  expect(sleepTimes.asleepMs(5, 3, 2000)).toBe(0);
});

test('does not count the time that the monotonic clock has lost during a measured sleep', () => {
  let lagMs = 0;
  const sleepTimes = new SleepTimes(() => lagMs);
  for (const [nowMs, runs] of [
    [0, 1],
    [1000, 2],
    [2000, 2],
  ] as const) {
    lagMs += 100;
    recordPoll(sleepTimes, nowMs, { tid: 5, runs });
  }
  sleepTimes.backdate(times(5, 2), 1700, 2000);
  expect(sleepTimes.observe(times(5, 2), 2000)).toBe(1500);
});
