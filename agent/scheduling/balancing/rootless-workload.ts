// The scheduler's view of the workload for a rootless agent, which runs as an ordinary user. Only tasks
// (JavaScript programs that migrate without CRIU) are candidates. The machine's other programs contribute
// only to the total load, or not at all if balance.cpus is set.
import { cpus } from 'node:os';
import { estimateMachineRunnable, runnableOfSharedTask } from '../../../scheduler/load/machine-load';
import { DEFAULT_BYTES_PER_S } from '../../../scheduler/load/migration-cost';
import type { HomeTasks } from '../../migration/tasks/home-tasks';
import type { RunningTask } from '../../migration/tasks/hosted-task';
import { attempt } from '../../platform/linux/proc/proc';
import { readAllowedCpus, readRunnable } from '../../platform/linux/proc/machine';
import type { Usage } from '../../../scheduler/load/samples';
import type { TaskHost } from '../../migration/tasks/task-host';
import type { ActiveProcess } from './load-history';
import { taskToActiveProcess, type WorkloadSample, type Workload } from './workload';

interface CpuTimes {
  readonly busyMs: number;
  readonly totalMs: number;
}

interface NodeLoad {
  readonly runnable: number;
  readonly usedCpus: number;
  readonly cpus: number;
  readonly usageOf: (task: RunningTask) => Usage;
}

export class RootlessWorkload implements Workload {
  private last = readCpuTimes();

  /** @param offeredCpus the setting balance.cpus; undefined if the agent measures the whole machine */
  constructor(
    private readonly self: number,
    private readonly taskRunner: TaskHost,
    private readonly tasks: HomeTasks,
    private readonly offeredCpus: number | undefined,
  ) {}

  sample(nowMs: number): WorkloadSample {
    const { usageOf, ...load } =
      this.offeredCpus === undefined ? this.machineLoad() : this.ownLoad(this.offeredCpus);
    const processes = this.taskRunner.samples(usageOf, DEFAULT_BYTES_PER_S, nowMs);
    const guestRunnable = processes
      .filter(({ pid }) => this.tasks.nodeOf(pid) === undefined)
      .reduce((sum, process) => sum + (process.runnable ?? 0), 0);
    return { load: { ...load, guestRunnable }, processes };
  }

  private machineLoad(): NodeLoad {
    const count = allowedCpus().length;
    const usedCpus = this.usedCpus(count);
    const runnable = estimateMachineRunnable({
      cpus: count,
      usedCpus,
      runnableNow: attempt(readRunnable),
      tasks: this.taskRunner.runningTasks().map(({ usage }) => usage.cpus),
    });
    const isSaturated = runnable > usedCpus;
    const usageOf = ({ usage }: RunningTask): Usage => ({
      cpus: usage.cpus,
      runnable: isSaturated && usage.cpus > 0 ? Math.max(1, usage.cpus) : usage.cpus,
    });
    return { runnable, usedCpus, cpus: count, usageOf };
  }

  // Agents on one machine would all measure the same machine load, and a migration between them would never
  // change that load.
  private ownLoad(count: number): NodeLoad {
    const runnable = this.taskRunner
      .runningTasks()
      .reduce((sum, { usage }) => sum + runnableOfSharedTask(usage), 0);
    const usageOf = ({ usage }: RunningTask): Usage => ({
      cpus: usage.cpus,
      runnable: runnableOfSharedTask(usage),
    });
    return { runnable, usedCpus: Math.min(count, runnable), cpus: count, usageOf };
  }

  private usedCpus(count: number): number {
    const now = readCpuTimes();
    const { last } = this;
    this.last = now;
    return now.totalMs > last.totalMs
      ? (count * (now.busyMs - last.busyMs)) / (now.totalMs - last.totalMs)
      : 0;
  }

  get guests(): number {
    return this.taskRunner.countGuests(this.self);
  }

  get remoteCount(): number {
    return this.tasks.remoteTasks.length;
  }

  runs(pid: number): boolean {
    return this.taskRunner.isRunning(pid);
  }

  isIncoming(pid: number): boolean {
    return this.taskRunner.isExpecting(pid);
  }

  has(pid: number): boolean {
    return this.taskRunner.isRunning(pid);
  }

  activeProcesses(): ActiveProcess[] {
    return this.taskRunner
      .runningTasks()
      .map((task) => taskToActiveProcess(task, this.self, Math.max(1, task.usage.cpus)));
  }

  onExit(listener: (pid: number) => void): void {
    this.taskRunner.on('ended', listener);
  }
}

// Returns the CPUs in the agent's affinity mask. Tasks can run only on these CPUs, so the load on other CPUs
// is irrelevant.
function allowedCpus(): ReturnType<typeof cpus> {
  const affinityMask = attempt(readAllowedCpus);
  return cpus().filter(
    (_cpu, number) => affinityMask === undefined || ((affinityMask >> BigInt(number)) & 1n) === 1n,
  );
}

function readCpuTimes(): CpuTimes {
  const times = allowedCpus().map((cpu) => cpu.times);
  const totalMs = times.reduce(
    (sum, { user, nice, sys, idle, irq }) => sum + user + nice + sys + idle + irq,
    0,
  );
  return { totalMs, busyMs: totalMs - times.reduce((sum, { idle }) => sum + idle, 0) };
}
