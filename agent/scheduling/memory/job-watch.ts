// Tracks the size of the jobs on this node while the node is low on memory, for the memory guard. A job is a
// guest, or the tree below a local process that has CAN_MIGRATE and uses a noticeable amount of memory. Programs
// that migrate only under the administrator's automatic rule, such as a desktop's, are never frozen at home.
import { hasCapability } from '../../../proto/capabilities';
import type { NodeSets } from '../../../proto/node-sets';
import type { AgentContext } from '../../context';
import type { CapabilityStore } from '../../migration/trees/capability-store';
import type { AncestorSearch } from '../../platform/linux/ancestor-search';
import { createJobSearch } from '../../migration/trees/enclosing-job';
import { isNestedRoot } from '../../migration/trees/nested-trees';
import { readUptimeMs, TICK_MS } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';

/** A shell or make stays below this size, so that each of its large children is a job of its own. */
const MIN_JOB_BYTES = 8 << 20;
const MIN_GROWTH_BYTES = 1 << 20;
/** Bounds the work of one scan. */
const MAX_JOBS = 256;
/** A job that is found at a lower age has just grown. */
const NEW_JOB_MS = 2000;

/** Times are `performance.now()` times. */
export interface WatchedJob {
  readonly root: NodeProcess;
  readonly startedAtMs: number;
  readonly nodes: NodeSets;
  /** True if the job must not leave this node automatically. */
  readonly isLocked: boolean;
  readonly rssBytes: number;
  /** The size at `grewAtMs`, or a later and smaller size. */
  readonly baseBytes: number;
  readonly grewAtMs: number;
  readonly cpuTicks: number;
  readonly activeAtMs: number;
}

export class JobWatch {
  /** By root PID. */
  jobs = new Map<number, WatchedJob>();

  constructor(
    private readonly agent: Pick<AgentContext, 'cgroups' | 'guests' | 'peers' | 'table'>,
    private readonly capabilities: Pick<
      CapabilityStore,
      'sets' | 'nodeSets' | 'isLocked' | 'mightUseHomeGpu'
    >,
    private readonly isFromQueue: (pid: number) => boolean,
  ) {}

  /** @param isFrozen returns whether a tree is frozen, and so is outside the cgroup that names its capabilities */
  scan(nowMs: number, isFrozen: (pid: number) => boolean): void {
    const { table } = this.agent;
    table.refreshChanged();
    const isKnown = ({ pid, stat }: NodeProcess): boolean =>
      this.jobs.get(pid)?.root.stat.startTicks === stat.startTicks;
    const findJob = createJobSearch(table, this.capabilities);
    const roots = table
      .all()
      .filter((process) =>
        isFrozen(process.pid) && isKnown(process) ? isAlive(process) : this.isJob(process, findJob),
      )
      .sort((left, right) => right.stat.rssBytes - left.stat.rssBytes)
      .slice(0, MAX_JOBS)
      .sort((left, right) => left.stat.startTicks - right.stat.startTicks);
    const [jobs, covered] = [new Map<number, WatchedJob>(), new Set<NodeProcess>()];
    for (const root of roots) {
      if (covered.has(root)) continue;
      const tree = table.treeOf(root);
      for (const process of tree) covered.add(process);
      const earlier = isKnown(root) ? this.jobs.get(root.pid) : undefined;
      const settings = earlier !== undefined && isFrozen(root.pid) ? earlier : this.readSettings(root, nowMs);
      jobs.set(root.pid, { ...settings, root, ...measure(tree, earlier, settings.startedAtMs, nowMs) });
    }
    this.jobs = jobs;
  }

  /** Returns whether a process is the root of a job, or would be if it were larger. */
  covers(pid: number): boolean {
    const process = this.agent.table.byPid(pid);
    const findJob = createJobSearch(this.agent.table, this.capabilities);
    return this.jobs.has(pid) || (process !== undefined && this.isJob(process, findJob, 0));
  }

  private isJob(process: NodeProcess, findJob: AncestorSearch, minBytes = MIN_JOB_BYTES): boolean {
    if (!isAlive(process)) return false;
    if (process.kind === 'guest') return this.isGuestJob(process);
    if (process.stat.rssBytes < minBytes) return false;
    return (
      hasCapability(this.capabilities.sets(process).effective, 'CAN_MIGRATE') &&
      findJob(process) === undefined
    );
  }

  // The queued jobs inside a guest count separately, so that some of them can be held while the others finish.
  private isGuestJob(process: NodeProcess): boolean {
    const isNestedJob = (member: NodeProcess): boolean =>
      this.isFromQueue(member.pid) && isNestedRoot(this.agent, member);
    return this.agent.guests.get(process.pid) === undefined
      ? isNestedJob(process)
      : !this.agent.table.treeOf(process).some(isNestedJob);
  }

  private readSettings(
    root: NodeProcess,
    nowMs: number,
  ): Pick<WatchedJob, 'startedAtMs' | 'nodes' | 'isLocked'> {
    const guest = root.kind === 'guest' ? this.agent.guests.get(root.pid)?.record : undefined;
    const ageMs = guest ? Date.now() - guest.startTimeMs : readUptimeMs() - root.stat.startTicks * TICK_MS;
    const nodes = this.capabilities.nodeSets(root);
    // A nested job could not return to its parent's node.
    const isLocked =
      isNestedRoot(this.agent, root) ||
      this.capabilities.isLocked(root) ||
      this.capabilities.mightUseHomeGpu([root]);
    return { startedAtMs: nowMs - ageMs, nodes, isLocked };
  }
}

function isAlive({ kind, stat }: NodeProcess): boolean {
  return (kind === 'local' || kind === 'guest') && stat.state !== 'Z';
}

function measure(
  tree: readonly NodeProcess[],
  earlier: WatchedJob | undefined,
  startedAtMs: number,
  nowMs: number,
): Pick<WatchedJob, 'rssBytes' | 'baseBytes' | 'grewAtMs' | 'cpuTicks' | 'activeAtMs'> {
  const rssBytes = tree.reduce((sum, { stat }) => sum + stat.rssBytes, 0);
  const cpuTicks = tree.reduce((sum, { stat }) => sum + stat.cpuTicks, 0);
  const { baseBytes = rssBytes, grewAtMs = nowMs - startedAtMs < NEW_JOB_MS ? nowMs : -Infinity } =
    earlier ?? {};
  const hasGrown = rssBytes >= baseBytes + MIN_GROWTH_BYTES;
  return {
    rssBytes,
    baseBytes: hasGrown ? rssBytes : Math.min(baseBytes, rssBytes),
    grewAtMs: hasGrown ? nowMs : grewAtMs,
    cpuTicks,
    activeAtMs: earlier?.cpuTicks === cpuTicks ? earlier.activeAtMs : nowMs,
  };
}
