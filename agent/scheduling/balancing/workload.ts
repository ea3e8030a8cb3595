// The balancer's interface to the programs that run on a node, and the implementation for root agents, which
// covers processes and tasks (JavaScript programs that migrate without CRIU). A rootless agent handles only
// tasks; see rootless-workload.ts.
import { homeNode, homeOf } from '../../../proto';
import type { ProcessSample } from '../../../scheduler/load/samples';
import { taskNodeSets } from '../../cluster/rpc/worker-placement';
import { isHidden } from '../../platform/linux/process-table';
import type { RootAgentContext } from '../../root-context';
import type { RunningTask } from '../../migration/tasks/hosted-task';
import { clusterVisiblePid } from '../../migration/trees/process-relations';
import type { SmoothedUsage } from './smoothed-usage';
import type { MigratableProcesses } from './migratable-processes';
import type { ActiveProcess } from './load-history';
import type { LoadSample, Sampler } from './sampler';
import type { GpuCounts } from './cluster-load';
import type { IncomingMigrations } from '../../migration/target/incoming-migrations';

type Dependencies = Pick<
  RootAgentContext,
  'bandwidth' | 'cgroups' | 'gpus' | 'guests' | 'peers' | 'remoteTrees' | 'table' | 'taskHost' | 'tasks'
>;

/** The measurements for one sampling period. */
export interface WorkloadSample {
  readonly load: Omit<LoadSample, 'usage'>;
  /** The candidates for automatic migration. */
  readonly processes: readonly ProcessSample[];
}

export interface Workload {
  /** Measures the period since the previous call. `nowMs` is a monotonic time. */
  sample(nowMs: number): WorkloadSample;
  /** The number of programs that started on other nodes and run here. */
  readonly guests: number;
  /** The number of programs that started on this node and run elsewhere. */
  readonly remoteCount: number;
  /** Absent for a rootless agent, which offers no GPUs. */
  countGpus?(): GpuCounts;
  /**
   * Returns whether the PID belongs to a running guest or task, whether migrated here or launched here by
   * another node.
   */
  runs(pid: number): boolean;
  /** Returns whether this node has accepted the program, which is not running here yet. */
  isIncoming(pid: number): boolean;
  /** Returns whether a local process, guest or task on this node has the PID. Deputies do not count. */
  has(pid: number): boolean;
  /** Returns the busy processes and tasks. */
  activeProcesses(): ActiveProcess[];
  /** Registers a listener for the exit of guests and tasks. Exits of local processes are not reported. */
  onExit(listener: (pid: number) => void): void;
}

/**
 * Describes a task that runs on node `self` as a busy process. `demand` is the number of CPUs that the task
 * could use.
 */
export function taskToActiveProcess(
  { start, usage }: RunningTask,
  self: number,
  demand: number,
): ActiveProcess {
  const { pid, file, uid } = start;
  return {
    pid,
    comm: file,
    home: homeOf(pid) ?? self,
    uid,
    rssBytes: usage.rssBytes,
    demand,
    used: usage.cpus,
  };
}

/** The workload of a root agent. */
export class RootWorkload implements Workload {
  constructor(
    private readonly agent: Dependencies,
    private readonly sampler: Sampler,
    private readonly migratable: MigratableProcesses,
    private readonly incomingMigrations: Pick<IncomingMigrations, 'expected'>,
    private readonly usage: SmoothedUsage,
  ) {}

  sample(nowMs: number): WorkloadSample {
    const load = this.sampler.sample(nowMs);
    this.usage.record(load.usage, nowMs);
    const { taskHost, peers } = this.agent;
    const tasks = taskHost.runningTasks();
    const runnableOf = (outerPid: number): number => load.usage.get(outerPid)?.runnable ?? 0;
    const guestTasks = tasks
      .filter(({ start }) => homeOf(start.pid) !== peers.self.id)
      .reduce((sum, { outerPid }) => sum + runnableOf(outerPid), 0);
    const samples = taskHost
      .samples(
        (task) => load.usage.get(task.outerPid) ?? { cpus: 0, runnable: 0 },
        this.agent.bandwidth.average,
        nowMs,
      )
      .map((sample) => ({ ...sample, ...taskNodeSets(peers, sample.pid) }));
    return {
      load: { ...load, guestRunnable: load.guestRunnable + guestTasks },
      processes: [...this.migratable.samples(load, nowMs), ...samples],
    };
  }

  get guests(): number {
    const { guests, peers, taskHost } = this.agent;
    const programs = guests.allWithLeftBehind().filter(({ record }) => record.home !== peers.self.id);
    return programs.length + taskHost.countGuests(peers.self.id);
  }

  countGpus(): GpuCounts {
    const { gpus } = this.agent;
    const total = gpus.all.length;
    return { gpus: total, gpusInUse: total - gpus.listFree().length };
  }

  get remoteCount(): number {
    const { remoteTrees, peers, tasks } = this.agent;
    const programs = remoteTrees.all().filter(({ record }) => record.node !== peers.self.id);
    return programs.length + tasks.remoteTasks.length;
  }

  runs(pid: number): boolean {
    return this.agent.guests.get(pid) !== undefined || this.agent.taskHost.isRunning(pid);
  }

  isIncoming(pid: number): boolean {
    return this.incomingMigrations.expected(pid) !== undefined || this.agent.taskHost.isExpecting(pid);
  }

  has(pid: number): boolean {
    const { guests, table, taskHost } = this.agent;
    const guest = guests.get(pid);
    // The table may lack a guest that has arrived since the last sample.
    const isGuest = guest !== undefined && guest.record.rootEnded !== true;
    return isGuest || table.byPid(pid) !== undefined || taskHost.isRunning(pid);
  }

  activeProcesses(): ActiveProcess[] {
    const { table, peers, taskHost } = this.agent;
    const tasks = new Map(taskHost.runningTasks().map((task) => [task.outerPid, task]));
    return this.usage.busy().flatMap(([outerPid, { cpus: used, runnable: demand }]) => {
      const task = tasks.get(outerPid);
      if (task !== undefined) return [taskToActiveProcess(task, peers.self.id, demand)];
      const process = table.byOuterPid(outerPid);
      if (process === undefined || isHidden(process)) return [];
      const { uid, stat } = process;
      const home = homeNode(process.pid) ?? peers.self.id;
      return [
        {
          pid: clusterVisiblePid(this.agent, process),
          comm: stat.comm,
          home,
          uid,
          rssBytes: stat.rssBytes,
          demand,
          used,
        },
      ];
    });
  }

  onExit(listener: (pid: number) => void): void {
    this.agent.guests.on('ended', (pid) => listener(pid));
    this.agent.taskHost.on('ended', listener);
  }
}
