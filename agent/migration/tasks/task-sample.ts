// Describes a running task to the scheduler and to krgps, on the node that runs the task. A task is a
// JavaScript program that migrates by serializing its state. The scheduler treats a task like a process,
// except that the migration cost depends on the size of the state. No I/O apart from reading the clock.
import { homeOf, type Process } from '../../../proto';
import type { ProcessSample } from '../../../scheduler/load/samples';
import { truncateArguments } from '../../platform/native/proc-memory-reader';
import type { RunningTask } from './hosted-task';
import type { Usage } from '../../../scheduler/load/samples';

// A task migrates only at a checkpoint, where the task hands over its state. A task that is this late with a
// requested checkpoint would only stall a migration.
const OVERDUE_THRESHOLD_MS = 2000;

interface SampleTimes {
  /** The estimated cost of migrating the task. */
  readonly costMs: number;
  /** The monotonic time. */
  readonly nowMs: number;
  readonly unixMs: number;
}

/** Builds the scheduler's sample of a task. `usage` covers the last second. */
export function taskSample(
  { start, runningSinceMs, overdueSinceMs, usage: used }: RunningTask,
  usage: Usage,
  { costMs, nowMs, unixMs }: SampleTimes,
): ProcessSample {
  const overdueMs = overdueSinceMs === undefined ? 0 : nowMs - overdueSinceMs;
  const blockedReason =
    overdueMs < OVERDUE_THRESHOLD_MS
      ? undefined
      : `has not reached a checkpoint for ${Math.round(overdueMs / 1000)} s`;
  return {
    pid: start.pid,
    name: start.file,
    load: usage.cpus,
    runnable: usage.runnable,
    migratable: blockedReason === undefined,
    blockedReason,
    rssBytes: used.rssBytes,
    startedAtMs: nowMs - Math.max(0, unixMs - start.startTimeMs),
    cpuMs: start.cpuMs + used.cpuMs,
    migrationCount: start.migrations,
    migrationCostMs: costMs,
    arrivedAtMs: runningSinceMs,
    lastMigratedAtMs: start.migrations === 0 ? undefined : runningSinceMs,
  };
}

/** Builds the krgps row of a task whose home is another node. */
export function guestTaskRow({ start, usage }: RunningTask, selfId: number): Process {
  const { pid, file, args, migrations, uid, startTimeMs, cpuMs } = start;
  return {
    pid,
    node: selfId,
    home: homeOf(pid) ?? selfId,
    nmigs: migrations,
    state: 'R',
    uid,
    comm: file,
    args: truncateArguments(['krgrun', '--task', file, ...args]),
    treeRoot: pid,
    autoMigratable: true,
    cpuMs: cpuMs + usage.cpuMs,
    rssBytes: usage.rssBytes,
    load: usage.cpus,
    ageMs: Math.max(0, Date.now() - startTimeMs),
  };
}
