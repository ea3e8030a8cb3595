// One machine of the small simulator (simulator.ts): the tasks (simulated CPU-bound processes) that share its
// CPUs, and the load samples that a real agent would take.
import type { NodeSample, ProcessSample } from '../../scheduler/load/samples';

export interface NodeSpec {
  readonly id: number;
  readonly cpus?: number;
  readonly speed?: number;
  readonly memoryBytes?: number;
}

export interface TaskSpec {
  /** The task's run time on an idle CPU of speed 1; Infinity for a task that never ends. */
  readonly workSeconds: number;
  readonly rssBytes?: number;
  readonly migratable?: boolean;
}

export interface Task {
  readonly pid: number;
  readonly migratable: boolean;
  readonly rssBytes: number;
  readonly startedAtMs: number;
  readonly migrationCostMs: number;
  remainingSeconds: number;
  /** Total CPU time used since the task started. */
  cpuSeconds: number;
  /** CPU time used since the last sample, and time spent running or waiting for a CPU since that sample. */
  usedSeconds: number;
  runnableSeconds: number;
  /**
   * Whether the task arrived after the last sample. The next sample reports zero load for a new task, because
   * the real sampler (agent/scheduling/balancing/sampler.ts) needs two readings.
   */
  isNew: boolean;
  arrivedAtMs: number;
  lastMigratedAtMs: number | undefined;
  frozen: boolean;
  migrations: number;
}

const GIB = 2 ** 30;

export class VirtualNode {
  readonly id: number;
  readonly cpus: number;
  readonly speed: number;
  readonly tasks = new Map<number, Task>();
  /** Runnable threads that belong to no task, such as daemons and kernel threads. Set by tests. */
  backgroundRunnable = 0;
  private readonly memoryBytes: number;
  private backgroundSeconds = 0;
  private sampledSeconds = 0;

  constructor({ id, cpus = 1, speed = 1, memoryBytes = 64 * GIB }: NodeSpec) {
    this.id = id;
    this.cpus = cpus;
    this.speed = speed;
    this.memoryBytes = memoryBytes;
  }

  /** Advances time by `seconds`, and returns the tasks that ended. */
  advance(seconds: number): Task[] {
    const running = [...this.tasks.values()].filter((task) => !task.frozen);
    const share = Math.min(1, this.cpus / Math.max(1, running.length + this.backgroundRunnable));
    const ended: Task[] = [];
    for (const task of running) {
      task.usedSeconds += share * seconds;
      task.runnableSeconds += seconds;
      task.cpuSeconds += share * seconds;
      task.remainingSeconds -= share * seconds * this.speed;
      if (task.remainingSeconds <= 1e-9) ended.push(task);
    }
    for (const task of ended) this.tasks.delete(task.pid);
    this.backgroundSeconds += this.backgroundRunnable * seconds;
    this.sampledSeconds += seconds;
    return ended;
  }

  /** Returns the measurements since the previous sample, and starts the next sampling period. */
  takeSample(): { node: NodeSample; processes: ProcessSample[] } {
    const seconds = Math.max(this.sampledSeconds, 1e-9);
    const tasks = [...this.tasks.values()];
    const processes = tasks.map((task) => this.processSample(task, seconds));
    const runnable = processes.reduce(
      (sum, process) => sum + (process.runnable ?? 0),
      this.backgroundSeconds / seconds,
    );
    const freeMemoryBytes = this.memoryBytes - tasks.reduce((sum, task) => sum + task.rssBytes, 0);
    for (const task of tasks) Object.assign(task, { usedSeconds: 0, runnableSeconds: 0, isNew: false });
    this.backgroundSeconds = 0;
    this.sampledSeconds = 0;
    const { cpus, speed, memoryBytes: totalMemoryBytes } = this;
    return {
      node: {
        runnable,
        cpus,
        speed,
        freeMemoryBytes,
        totalMemoryBytes,
        hasInteractiveUser: false,
        guests: 0,
        maxGuests: Infinity,
      },
      processes,
    };
  }

  private processSample(task: Task, seconds: number): ProcessSample {
    return {
      pid: task.pid,
      name: 'awk',
      load: task.isNew ? 0 : task.usedSeconds / seconds,
      runnable: task.isNew ? 0 : task.runnableSeconds / seconds,
      migratable: task.migratable,
      blockedReason: task.migratable ? undefined : 'holds a device open',
      rssBytes: task.rssBytes,
      startedAtMs: task.startedAtMs,
      cpuMs: task.cpuSeconds * 1_000,
      migrationCount: task.migrations,
      migrationCostMs: task.migrationCostMs,
      arrivedAtMs: task.arrivedAtMs,
      lastMigratedAtMs: task.lastMigratedAtMs,
    };
  }
}
