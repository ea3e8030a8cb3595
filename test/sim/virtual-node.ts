// One simulated machine: tasks that share its CPUs, and the measurements an agent would take of them.
import type { NodeSample, ProcessSample } from '../../scheduler/load/samples';

export interface NodeSpec {
  readonly id: number;
  readonly cpus?: number;
  readonly speed?: number;
  readonly memoryBytes?: number;
}

export interface TaskSpec {
  /** CPU seconds on an idle CPU of speed 1; Infinity for a task that never ends. */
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
  /** CPU time used since it was born, in seconds. */
  cpuSeconds: number;
  /** The same since the last sample, and the time it ran or waited. */
  usedSeconds: number;
  runnableSeconds: number;
  /**
   * It came since the last sample, so the next one does not count it (agent/scheduling/balancing/sampler.ts compares two
   * readings).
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
  /** Load that belongs to nobody: what daemons and kernel threads add to the count. Set by tests. */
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

  /** Lets `seconds` pass; returns the tasks that ended. */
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

  /** What the agent would report since the last sample. Reading it starts the next sample. */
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
