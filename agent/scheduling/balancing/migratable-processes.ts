// Builds the scheduler's list of migration candidates on this node. For each process tree that may migrate
// automatically, the list holds the load, memory, age and allowed nodes, and any *blocker*, a reason why the
// tree cannot or should not migrate now.
//
// A tree is either local (running on its home node, where the tree started) or a guest (migrated here from
// another node).
import { homeNode } from '../../../proto';
import { hasCapability } from '../../../proto/capabilities';
import { intersectNodeSets, mayRunOn, type NodeSets } from '../../../proto/node-sets';
import { formatRefusal, isAwaitingSafePoint } from '../../../proto/errors';
import { estimateMigrationCostMs } from '../../../scheduler/load/migration-cost';
import { isFileBound } from '../../../scheduler/load/file-waits';
import { distributesChildren } from '../../../scheduler/load/program-lifetimes';
import type { ProcessSample } from '../../../scheduler/load/samples';
import { isNetworkBound, trafficRate, type Traffic } from '../../../scheduler/load/traffic';
import { formatRate } from '../../../scheduler/state/format';
import type { RootAgentContext } from '../../root-context';
import type { CapabilityStore, MigrationPermissions } from '../../migration/trees/capability-store';
import type { AncestorSearch } from '../../platform/linux/ancestor-search';
import { createJobSearch } from '../../migration/trees/enclosing-job';
import { HOME_GPU_REASON } from '../../migration/trees/home-gpu';
import { isWaitingJob, type NodeProcess } from '../../platform/linux/process-table';
import { findLocalPosixLock } from '../../migration/source/file-locks';
import { readUptimeMs, TICK_MS } from '../../platform/linux/proc/proc';
import { readIoBytes } from '../../platform/linux/proc/threads';
import type { LoadSample } from './sampler';
import { spawnsPrograms, findOneWayNodes } from '../../migration/source/required-cpu-features';
import type { TreeInspector } from '../../migration/source/tree-inspector';
import { DescriptorIndex } from '../../migration/preflight/descriptor-index';
import { userLockReason } from '../../migration/preflight/tree-facts';
import { applyWorkerRestrictions } from '../../cluster/rpc/worker-placement';

type Dependencies = Pick<
  RootAgentContext,
  | 'bandwidth'
  | 'config'
  | 'files'
  | 'guests'
  | 'homeCooldowns'
  | 'peers'
  | 'remoteTrees'
  | 'sandboxes'
  | 'table'
  | 'tasks'
>;

const BLOCKER_TTL_MS = 5000; // Blockers are cached this long. The migration itself checks again.
// The delay before the second measurement of a network traffic rate, and between the checks for a safe point.
const RECHECK_MS = 1000;
const NOT_INSPECTED_YET = 'it became busy too recently to be inspected';
// A younger tree is inspected only if it needs to leave this node, because most short jobs exit before they may
// migrate. The result of the inspection arrives by the scheduler's default `minAgeMs`.
const MIN_INSPECTION_AGE_MS = 750;
const BUSY_CPUS = 0.05; // Below this load, a tree is inspected only if it needs to leave this node.
// Every local process is the root of a tree, so a sample visits a process once for each of its ancestors that
// is a candidate. Without this limit, a chain of nested processes would take quadratic time.
const MAX_TREE_LEVELS = 32;

interface CachedBlocker {
  readonly startTicks: number;
  readonly expiresAtMs: number;
  readonly text: string | undefined;
  readonly traffic?: Traffic;
}

interface IoCounter {
  readonly startTicks: number;
  readonly atMs: number;
  readonly bytes: number;
}

export class MigratableProcesses {
  private readonly blockerCache = new Map<number, CachedBlocker>();
  private readonly ioCounters = new Map<number, IoCounter>();
  private readonly permissionCache = new WeakMap<NodeProcess, MigrationPermissions>();
  /**
   * For each home node, the nodes with CPU features that the home node lacks. Cached for the duration of one
   * sample.
   */
  private readonly incompatibleNodes = new Map<number, readonly number[]>();
  /** Replaced for each sample. */
  private findJob: AncestorSearch = () => undefined;

  constructor(
    private readonly agent: Dependencies,
    private readonly treeInspector: TreeInspector,
    private readonly capabilities: CapabilityStore,
    /** Returns the CPU instruction set features of a node. */
    private readonly featuresOf: (node: number) => readonly string[],
  ) {
    capabilities.on('changed', (process) => this.permissionCache.delete(process));
  }

  // A tree that executes new programs must avoid nodes with CPU features that the home node lacks. A program
  // started on such a node could choose to use those features, and then could not migrate home.
  private denyIncompatibleCpus(nodes: NodeSets, root: NodeProcess, tree: readonly NodeProcess[]): NodeSets {
    if (
      !spawnsPrograms(
        [root, ...tree.filter((treeProcess) => treeProcess !== root)],
        this.agent.config.balance.start_at_home,
      )
    )
      return nodes;
    const { nodes: all, self } = this.agent.peers;
    const home = homeNode(root.pid) ?? self.id;
    const incompatibleNodes =
      this.incompatibleNodes.get(home) ?? findOneWayNodes(home, all, self.id, this.featuresOf);
    this.incompatibleNodes.set(home, incompatibleNodes);
    return incompatibleNodes.length === 0
      ? nodes
      : { ...nodes, deny: [...(nodes.deny ?? []), ...incompatibleNodes] };
  }

  /**
   * Returns one sample for each process tree that may migrate automatically. `nowMs` is the scheduler's
   * monotonic clock.
   */
  samples(load: LoadSample, nowMs: number): ProcessSample[] {
    return this.capabilities.withCachedRecords(() => this.sampleTrees(load, nowMs));
  }

  private sampleTrees(load: LoadSample, nowMs: number): ProcessSample[] {
    this.findJob = createJobSearch(this.agent.table, this.capabilities);
    this.incompatibleNodes.clear();
    const all = this.agent.table.all().filter((process) => !isWaitingJob(process));
    const tooTall = findTallTrees(all);
    const trees = all
      .filter((process) => this.isRoot(process) && !tooTall.has(process))
      .map((root) => ({ root, processes: this.agent.table.treeOf(root) }));
    const isBusy = (process: NodeProcess): boolean => (load.usage.get(process.outerPid)?.runnable ?? 0) > 0;
    const allowed = trees.filter(
      ({ root, processes }) => this.currentPermissions(root, processes.some(isBusy)).mayMigrate,
    );
    let index: DescriptorIndex | undefined;
    const getDescriptorIndex = (): DescriptorIndex => (index ??= new DescriptorIndex(this.agent));
    const uptimeMs = readUptimeMs();
    const samples = allowed.map(({ root, processes }) =>
      this.sample(root, processes, load, { nowMs, uptimeMs }, getDescriptorIndex),
    );
    this.pruneExited(new Set(allowed.map(({ root }) => root.outerPid)));
    return samples;
  }

  // A guest tree migrates as a whole, so only its root is a candidate. Every local process is the root of a
  // candidate tree.
  private isRoot(process: NodeProcess): boolean {
    // Skip a krgrun that is launching its command, perhaps because its node sets exclude this node. Also skip a
    // krgrun that waits for a JavaScript task, because the task migrates without the krgrun process.
    if (process.kind === 'local')
      return process.stat.comm !== 'krgrun' && this.agent.tasks.nodeOf(process.pid) === undefined;
    return process.kind === 'guest' && this.agent.guests.get(process.pid) !== undefined;
  }

  // Permissions are encoded in a process's cgroup. `isBusy` bypasses the cache, because a busy process may
  // have changed its cgroup without the capability store's knowledge, for example during a migration.
  private currentPermissions(process: NodeProcess, isBusy: boolean): MigrationPermissions {
    const cached = isBusy ? undefined : this.permissionCache.get(process);
    const permissions = cached ?? this.capabilities.permissions(process);
    this.permissionCache.set(process, permissions);
    return permissions;
  }

  private sample(
    root: NodeProcess,
    tree: readonly NodeProcess[],
    load: LoadSample,
    { nowMs, uptimeMs }: { nowMs: number; uptimeMs: number },
    index: () => DescriptorIndex,
  ): ProcessSample {
    const cpus = tree.reduce(
      (sum, treeProcess) => sum + (load.usage.get(treeProcess.outerPid)?.cpus ?? 0),
      0,
    );
    const runnable = tree.reduce(
      (sum, treeProcess) => sum + (load.usage.get(treeProcess.outerPid)?.runnable ?? 0),
      0,
    );
    const nodes = intersectNodeSets(
      tree.map((treeProcess) => this.currentPermissions(treeProcess, false).nodes),
    );
    const fileWaitShare = this.fileWaitShare(root.pid);
    const needsToLeave = !mayRunOn(nodes, this.agent.peers.self.id) || isFileBound(fileWaitShare, cpus);
    const ageMs = uptimeMs - root.stat.startTicks * TICK_MS;
    const blockedReason =
      runnable >= BUSY_CPUS || needsToLeave
        ? this.findBlocker(root, tree, { load, nodes }, () =>
            this.cachedBlocker(root, ageMs < MIN_INSPECTION_AGE_MS && !needsToLeave, nowMs, index),
          )
        : undefined;
    const guest = this.agent.guests.get(root.pid)?.record;
    const rssBytes = tree.reduce((sum, treeProcess) => sum + treeProcess.stat.rssBytes, 0);
    return {
      pid: root.pid,
      name: root.stat.comm,
      load: cpus,
      migratable: blockedReason === undefined,
      blockedReason,
      rssBytes,
      runnable,
      startedAtMs: nowMs - (guest === undefined ? ageMs : Date.now() - guest.startTimeMs),
      cpuMs:
        (guest?.cpuMsBefore ?? 0) +
        tree.reduce((sum, treeProcess) => sum + treeProcess.stat.cpuTicks * TICK_MS, 0),
      ...applyWorkerRestrictions(
        this.denyIncompatibleCpus(nodes, root, tree),
        this.agent.peers,
        root.pid,
        () => root.uid === 0,
      ),
      migrationCount: guest?.nmigs ?? 0,
      migrationCostMs: estimateMigrationCostMs(
        rssBytes,
        this.agent.bandwidth.average,
        this.agent.bandwidth.fixedMigrationCostMs,
      ),
      priority: root.stat.nice,
      fileWaitShare,
      ioBytesPerS: this.ioBytesPerS(root, runnable, nowMs),
      arrivedAtMs: nowMs - (guest === undefined ? ageMs : Date.now() - guest.arrivedMs),
      lastMigratedAtMs: guest === undefined ? undefined : nowMs - (Date.now() - guest.arrivedMs),
    };
  }

  // Returns the fraction of time that a guest waits for its home node's files. The sandbox measures only the
  // total, so the total is split evenly among the sandbox's guests.
  private fileWaitShare(pid: number): number | undefined {
    const { guests, sandboxes } = this.agent;
    const { sandbox: { id: sandboxId } = {}, filesNode, home } = guests.get(pid)?.record ?? {};
    // Not applicable without a sandbox, or if a node other than the home serves the files: the home would not
    // take such a guest back.
    if (sandboxId === undefined || filesNode !== undefined || home === this.agent.peers.self.id)
      return undefined;
    return (
      sandboxes.fileWaitFraction(sandboxId) /
      guests.all().filter(({ record }) => record.sandbox?.id === sandboxId).length
    );
  }

  // Returns the I/O rate since the previous sample in which the process was busy, or undefined for the first
  // such sample.
  private ioBytesPerS({ outerPid, stat }: NodeProcess, runnable: number, nowMs: number): number | undefined {
    if (runnable < BUSY_CPUS) return undefined;
    const bytes = readIoBytes(outerPid);
    const before = this.ioCounters.get(outerPid);
    if (bytes === undefined) return undefined;
    this.ioCounters.set(outerPid, { startTicks: stat.startTicks, atMs: nowMs, bytes });
    if (before === undefined || before.startTicks !== stat.startTicks || nowMs <= before.atMs)
      return undefined;
    return (1000 * Math.max(0, bytes - before.bytes)) / (nowMs - before.atMs);
  }

  private findBlocker(
    root: NodeProcess,
    tree: readonly NodeProcess[],
    { load, nodes }: { load: LoadSample; nodes: NodeSets },
    cachedBlocker: () => string | undefined,
  ): string | undefined {
    const mayStay = mayRunOn(nodes, this.agent.peers.self.id);
    return (
      (mayStay
        ? (this.jobBlocker(root) ??
          this.gpuBlocker(root, tree) ??
          this.remoteExecBlocker(root, tree, load) ??
          this.agent.homeCooldowns.reasonFor(root.pid, performance.now()))
        : undefined) ?? cachedBlocker()
    );
  }

  private jobBlocker(root: NodeProcess): string | undefined {
    const job = this.findJob(root);
    return job && `it is part of job ${job.pid} (${job.stat.comm}) and migrates with the job (SURVIVE)`;
  }

  // A lock is the stronger reason, and opting out would not help.
  private gpuBlocker(root: NodeProcess, tree: readonly NodeProcess[]): string | undefined {
    return this.capabilities.mightUseHomeGpu(tree) && !this.capabilities.isLocked(root)
      ? HOME_GPU_REASON
      : undefined;
  }

  private remoteExecBlocker(
    root: NodeProcess,
    tree: readonly NodeProcess[],
    load: LoadSample,
  ): string | undefined {
    if (tree.length < 2 || root.kind !== 'local') return undefined;
    const { effective } = this.capabilities.sets(root);
    if (!hasCapability(effective, 'DISTANT_FORK') || hasCapability(effective, 'SURVIVE')) return undefined;
    const running = tree.filter(
      (treeProcess) => (load.usage.get(treeProcess.outerPid)?.runnable ?? 0) >= BUSY_CPUS,
    ).length;
    return distributesChildren(
      tree.map(({ stat }) => stat.comm),
      running,
      this.agent.config.balance.start_at_home,
    )
      ? 'its children are placed individually (DISTANT_FORK)'
      : undefined;
  }

  // Returns the cached blocker, and refreshes an expired entry in the background. Sampling never waits, so a
  // new result takes effect in a later sample.
  private cachedBlocker(
    root: NodeProcess,
    isTooYoung: boolean,
    nowMs: number,
    index: () => DescriptorIndex,
  ): string | undefined {
    if (this.capabilities.isLocked(root)) return formatRefusal(userLockReason(root.pid));
    const { startTicks } = root.stat;
    const last = this.blockerCache.get(root.outerPid);
    const cached = last?.startTicks === startTicks ? last : undefined;
    const text = cached === undefined ? NOT_INSPECTED_YET : cached.text;
    if (isTooYoung || (cached !== undefined && cached.expiresAtMs > nowMs)) return text;
    const storeBlocker = (found: string | undefined, expiresAtMs: number, traffic = cached?.traffic): void =>
      void this.blockerCache.set(root.outerPid, {
        startTicks,
        expiresAtMs,
        text: found,
        ...(traffic === undefined ? {} : { traffic }),
      });
    storeBlocker(text, Infinity); // prevents a concurrent second check
    this.treeInspector
      .quickCheck(root, index())
      .then(async ({ reason: obstacle, unsafePoint, socketBytes }) => {
        const reason = obstacle ?? unsafePoint;
        const traffic = { atMs: nowMs, bytes: socketBytes };
        const trafficReason = root.kind === 'local' ? trafficBlocker(cached?.traffic, traffic) : undefined;
        const isSettled = trafficReason !== NOT_INSPECTED_YET && !isAwaitingSafePoint(reason);
        const text = (reason && formatRefusal(reason)) ?? trafficReason ?? (await this.fileLockBlocker(root));
        storeBlocker(text, nowMs + (isSettled ? BLOCKER_TTL_MS : RECHECK_MS), traffic);
      })
      .catch(() => storeBlocker('it could not be inspected', nowMs + BLOCKER_TTL_MS));
    return text;
  }

  // A local tree that holds a POSIX write lock could migrate away, but could not return until the lock is
  // released. The remote node could then not be drained.
  private async fileLockBlocker(root: NodeProcess): Promise<string | undefined> {
    if (root.kind !== 'local') return undefined;
    return (await findLocalPosixLock(this.agent, root, 'WRITE')) !== undefined
      ? 'it holds a file lock and could not return home until it releases the lock'
      : undefined;
  }

  private pruneExited(present: ReadonlySet<number>): void {
    for (const outerPid of this.blockerCache.keys())
      if (!present.has(outerPid)) this.blockerCache.delete(outerPid);
    for (const outerPid of this.ioCounters.keys())
      if (!present.has(outerPid)) this.ioCounters.delete(outerPid);
  }
}

// Returns the local processes whose trees have more than MAX_TREE_LEVELS levels.
function findTallTrees(processes: readonly NodeProcess[]): ReadonlySet<NodeProcess | undefined> {
  const local = processes.filter(({ kind }) => kind === 'local');
  const byOuterPid = new Map(local.map((process) => [process.outerPid, process]));
  return new Set(
    local.map((process) => {
      let ancestor: NodeProcess | undefined = process;
      for (let level = 0; level < MAX_TREE_LEVELS && ancestor !== undefined; level += 1)
        ancestor = byOuterPid.get(ancestor.parentOuterPid);
      return ancestor;
    }),
  );
}

function trafficBlocker(last: Traffic | undefined, now: Traffic): string | undefined {
  if (last === undefined) return now.bytes > 0 ? NOT_INSPECTED_YET : undefined;
  const rate = trafficRate(last, now);
  return isNetworkBound(rate)
    ? `its network traffic would be relayed through its home node, at a cost equivalent to ${formatRate(rate)}`
    : undefined;
}
