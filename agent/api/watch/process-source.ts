// Provides a root agent's processes to the cluster watch (node-watch.ts). Processes that use CPU, are
// migrating, come from another home node or represent a task are listed individually. The rest are only
// counted.
import { homeNode, type ActiveMigration, type Process } from '../../../proto';
import type { SmoothedUsage } from '../../scheduling/balancing/smoothed-usage';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { ProcessListing } from '../processes/listing';
import type { Coordinator } from '../../migration/home/coordinator';
import type { RootAgentContext } from '../../root-context';
import type { CapabilityStore } from '../../migration/trees/capability-store';
import type { Usage } from '../../../scheduler/load/samples';
import type { ProcessSource } from './node-watch';
import { toWatchRow } from './task-source';

// The rarely changing fields of a process are read again after this many load samples. A process that has not
// run uses the longer interval.
const ACTIVE_CACHE_SAMPLES = 5;
const IDLE_CACHE_SAMPLES = 60;
const IDLE_USAGE: Usage = { cpus: 0, runnable: 0 };

interface CachedRow {
  readonly process: NodeProcess;
  readonly row: Process;
  readonly sample: number;
}

export class RootAgentProcessSource implements ProcessSource {
  private cache = new Map<number, CachedRow>();

  constructor(
    private readonly agent: Pick<RootAgentContext, 'guestNamespace' | 'table' | 'peers' | 'tasks'>,
    private readonly listing: ProcessListing,
    private readonly smoothed: SmoothedUsage,
    private readonly coordinator: Pick<Coordinator, 'listActive'>,
    capabilities: CapabilityStore,
  ) {
    capabilities.on('changed', ({ outerPid }) => this.cache.delete(outerPid));
  }

  get samples(): number {
    return this.smoothed.sampleCount;
  }

  activeMigrations(): ActiveMigration[] {
    return this.coordinator.listActive();
  }

  scan(migrations: readonly ActiveMigration[]): { processes: Process[]; idle: number } {
    const { table } = this.agent;
    const migratingPids = new Set(
      migrations
        .flatMap(({ pid = 0 }) => table.byPid(pid) ?? [])
        .flatMap((root) => table.treeOf(root).map(({ outerPid }) => outerPid)),
    );
    const previousCache = this.cache;
    this.cache = new Map();
    // Hide the agent itself and the parent of the guest PID namespace's init process.
    const infrastructurePids = [process.pid, this.agent.guestNamespace.unsharePid];
    const visible = this.listing
      .visibleProcesses()
      .filter(({ outerPid }) => !infrastructurePids.includes(outerPid));
    const processes = visible.flatMap((candidate) => {
      const usage = candidate.stat.state === 'Z' ? undefined : this.smoothed.get(candidate.outerPid);
      if (
        usage === undefined &&
        !migratingPids.has(candidate.outerPid) &&
        !this.isForeignGuest(candidate) &&
        !this.isTask(candidate)
      )
        return [];
      return [this.rowOf(candidate, previousCache.get(candidate.outerPid), usage ?? IDLE_USAGE)];
    });
    return { processes, idle: visible.length - processes.length };
  }

  private isForeignGuest({ kind, pid }: NodeProcess): boolean {
    return kind === 'guest' && homeNode(pid) !== this.agent.peers.self.id;
  }

  // A task's local krgrun process is idle, because another process does the work, but must be listed to
  // represent the task.
  private isTask({ pid }: NodeProcess): boolean {
    return this.agent.tasks.nodeOf(pid) !== undefined;
  }

  private rowOf(process: NodeProcess, previous: CachedRow | undefined, { cpus, runnable }: Usage): Process {
    const isCacheValid =
      previous?.process.stat.startTicks === process.stat.startTicks &&
      previous.process.stat.comm === process.stat.comm &&
      previous.process.kind === process.kind &&
      this.samples - previous.sample <
        (previous.process === process ? IDLE_CACHE_SAMPLES : ACTIVE_CACHE_SAMPLES);
    const cached = isCacheValid
      ? previous
      : { process, row: this.listing.toRow(process), sample: this.samples };
    this.cache.set(process.outerPid, cached);
    const { state, rssBytes } = process.stat;
    const letters = cached.row.state ?? '';
    return {
      ...cached.row,
      state: /^F/.test(letters) ? letters : `${state}${letters.slice(1)}`,
      rssBytes,
      load: cpus,
      demand: runnable,
      ...this.taskRow(process),
    };
  }

  private taskRow({ pid }: NodeProcess): Process | undefined {
    const task = this.agent.tasks.rowOf(pid);
    return task === undefined ? undefined : toWatchRow(task);
  }
}
