// Tests how tasks (JavaScript programs that migrate without CRIU) appear to the scheduler and in process
// listings.
import type { RunningTask } from '../../../../../agent/migration/tasks/hosted-task';
import { guestTaskRow, taskSample } from '../../../../../agent/migration/tasks/task-sample';
import type { TaskStart__Output } from '../../../../../proto';

const start: Partial<TaskStart__Output> = {
  pid: 65_700,
  file: 'count.ts',
  args: ['5'],
  uid: 1000,
  migrations: 2,
  startTimeMs: 50_000,
  cpuMs: 30_000,
};
const task: RunningTask = {
  start: start as TaskStart__Output,
  outerPid: 131_500,
  runningSinceMs: 900,
  stateBytes: 5000,
  overdueSinceMs: undefined,
  usage: { cpuMs: 2000, rssBytes: 80_000_000, cpus: 0.9, atMs: 0 },
};
const clocks = { costMs: 40, nowMs: 3900, unixMs: 90_000 };

test("reports the age and CPU time of a task's whole life, across migrations", () => {
  const sample = taskSample(task, { cpus: 0.9, runnable: 1.4 }, clocks);
  expect(sample).toMatchObject({
    pid: 65_700,
    name: 'count.ts',
    load: 0.9,
    runnable: 1.4,
    migratable: true,
    migrationCount: 2,
    migrationCostMs: 40,
    cpuMs: 32_000,
    arrivedAtMs: 900,
    lastMigratedAtMs: 900,
  });
  expect(clocks.nowMs - sample.startedAtMs).toBe(40_000);
  expect(
    taskSample({ ...task, start: { ...task.start, migrations: 0 } }, { cpus: 0, runnable: 0 }, clocks)
      .lastMigratedAtMs,
  ).toBeUndefined();
});

test('marks a task that does not reach a checkpoint as not migratable, with the reason', () => {
  expect(taskSample({ ...task, overdueSinceMs: 3000 }, { cpus: 1, runnable: 1 }, clocks).migratable).toBe(
    true,
  );
  expect(taskSample({ ...task, overdueSinceMs: 900 }, { cpus: 1, runnable: 1 }, clocks)).toMatchObject({
    migratable: false,
    blockedReason: 'has not reached a checkpoint for 3 s',
  });
});

test('lists a task on the remote node with the command line of its krgrun at home', () => {
  expect(guestTaskRow(task, 2)).toMatchObject({
    pid: 65_700,
    node: 2,
    home: 1,
    nmigs: 2,
    uid: 1000,
    comm: 'count.ts',
    args: ['krgrun', '--task', 'count.ts', '5'],
    cpuMs: 32_000,
  });
});
