// Measures how long threads have slept, more precisely than the samples of sleep-times.ts. /proc/PID/sched shows
// when a thread last ran, on the task clock of the thread's CPU (`rq->clock_task` in the kernel). The helper
// krg-task-clocks reads the current values of these clocks. Depending on the kernel's configuration, a task clock
// omits the time of interrupts and the time that a hypervisor has taken, so a measurement is a lower bound.
import { join } from 'node:path';
import { settlesWithin } from '../daemon/bounded-wait';
import { TimeSlice } from '../daemon/time-slice';
import { callHelper, encodeRequest } from './helper-calls';
import { readLockedFile } from './proc/exec-locked-entries';
import { listTasks } from './proc/proc';
import { attempt, readProcFile } from './proc/read-text';
import { readThreadTimes, type ThreadTimes } from './proc/threads';
import type { SleepTimes } from './sleep-times';

const MAX_THREADS = 256; // per tree; users choose the number of threads
const HELPER_TIMEOUT_MS = 250; // a real-time program can keep the helper from running on a CPU
const CLOCK_TOLERANCE = 0.001; // the task clocks and CLOCK_MONOTONIC_RAW can use different oscillators
const PROCESSOR_FIELD = 39 - 3; // of /proc/PID/stat, counted from the field after the name
// The padding is longer than the thread's name on the first line, so the name cannot forge this line.
const EXEC_START_PATTERN = /^se\.exec_start {16,}: +([\d.]+)$/m;

interface SleepingThread {
  readonly directory: string;
  readonly times: ThreadTimes;
  readonly cpu: number;
  /** The task clock of `cpu` when the thread last ran. */
  readonly lastRunMs: number;
}

/**
 * Returns a function that reads the total milliseconds by which NTP and suspends have held back CLOCK_MONOTONIC.
 *
 * @throws if the addon cannot be loaded
 */
export function loadClockLag(nativeDirectory: string): () => number {
  const addon = { exports: {} };
  process.dlopen(addon, join(nativeDirectory, 'krg-task-clocks.node'));
  const readNetLagMs = addon.exports as () => number;
  let [lastMs, totalMs] = [readNetLagMs(), 0];
  return () => {
    const netMs = readNetLagMs();
    totalMs += Math.max(0, netMs - lastMs); // a gain before a sleep must not cancel a loss during the sleep
    lastMs = netMs;
    return totalMs;
  };
}

/**
 * Corrects the start times in `sleepTimes` for the sleeping threads of running processes. Call shortly before a
 * freeze. If the kernel or the helper gives no answer, the sampled start times remain.
 */
export async function measureSleeps(
  { nativeDirectory, sleepTimes }: { readonly nativeDirectory: string; readonly sleepTimes: SleepTimes },
  processes: readonly { readonly outerPid: number }[],
): Promise<void> {
  const threads = await readSleepingThreads(processes.map(({ outerPid }) => outerPid));
  if (threads.length === 0) return;
  const clocksMs = await readTaskClocks(nativeDirectory, new Set(threads.map(({ cpu }) => cpu)));
  const nowMs = performance.now();
  for (const { directory, times, cpu, lastRunMs } of threads) {
    const clockMs = clocksMs.get(cpu);
    // Since Linux 6.12, a sleeping thread can move to another CPU. The kernel then clears the thread's last run.
    if (clockMs !== undefined && readLastRunMs(directory) === lastRunMs)
      sleepTimes.backdate(times, (clockMs - lastRunMs) * (1 - CLOCK_TOLERANCE), nowMs);
  }
}

async function readSleepingThreads(outerPids: readonly number[]): Promise<SleepingThread[]> {
  const threads: (SleepingThread | undefined)[] = [];
  const timeSlice = new TimeSlice();
  for (const outerPid of outerPids) {
    if (threads.length === MAX_THREADS) break;
    for (const tid of listTasks(outerPid).slice(0, MAX_THREADS - threads.length)) {
      await timeSlice.yieldIfExpired();
      threads.push(attempt(() => readSleepingThread(outerPid, tid)));
    }
  }
  return threads.filter((thread) => thread !== undefined);
}

function readSleepingThread(pid: number, tid: number): SleepingThread | undefined {
  const directory = `/proc/${pid}/task/${tid}`;
  // First, so that `SleepTimes` discards the measurement of a thread that runs during the other reads.
  const times = readThreadTimes(pid, tid);
  const lastRunMs = readLastRunMs(directory);
  const stat = readLockedFile(pid, `task/${tid}/stat`) ?? '';
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  if (times === undefined || lastRunMs === 0 || fields[0] !== 'S') return undefined;
  return { directory, times, lastRunMs, cpu: Number(fields[PROCESSOR_FIELD]) };
}

// Returns 0 if the kernel does not know or show the time.
function readLastRunMs(directory: string): number {
  return Number(attempt(() => EXEC_START_PATTERN.exec(readProcFile(`${directory}/sched`)))?.[1] ?? 0);
}

async function readTaskClocks(
  nativeDirectory: string,
  cpus: ReadonlySet<number>,
): Promise<Map<number, number>> {
  const request = encodeRequest('TaskClockQuery', { cpus: [...cpus] });
  const running = callHelper([join(nativeDirectory, 'krg-task-clocks')], request, 'TaskClocks', {
    timeout: HELPER_TIMEOUT_MS,
  }).catch(() => ({ clocks: [] }));
  // Even a killed helper needs its CPUs in order to exit.
  const clocks = (await settlesWithin(running, HELPER_TIMEOUT_MS)) ? (await running).clocks : [];
  return new Map(clocks.map(({ cpu, clockMs }) => [cpu, clockMs]));
}
