// Drains this node (`krgadm nodes expel`): migrates the selected process trees to other nodes, several
// trees at a time. drain-service.ts keeps the node from accepting processes in the meantime.
// scheduler/rules/drain.ts chooses the targets.
import { availableParallelism } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { homeNode, homeOf, type DrainEvent } from '../../../proto';
import { intersectNodeSets, mayRunOn, formatNodeSets, type NodeSets } from '../../../proto/node-sets';
import { formatRefusal, isAwaitingSafePoint, type Refusal } from '../../../proto/errors';
import { DEFAULT_POLICY } from '../../../scheduler/config/config';
import {
  startDrainMigrations,
  deferDrainMigration,
  finishDrainMigration,
  mayGetTarget,
  maxConcurrentMigrations,
  postponeDrainMigration,
  INITIAL_DRAIN_STATE,
  stopped,
  activeMigrationCount,
  withTrees,
  type DrainMigration,
  type DrainState,
} from '../../../scheduler/rules/drain';
import { treesToDrain, type DrainCandidate } from '../../../scheduler/rules/drain-order';
import type { RootAgentContext } from '../../root-context';
import type { Balancer } from '../balancing/balancer';
import { HOME_GPU_REASON } from '../../migration/trees/home-gpu';
import type { CapabilityStore } from '../../migration/trees/capability-store';
import type { PostcopyServer } from '../../migration/source/postcopy-server';
import type { RunningTask } from '../../migration/tasks/hosted-task';
import { enclosingGuestOf, isTreeRoot } from '../../migration/trees/nested-trees';
import { hasHome, type NodeProcess } from '../../platform/linux/process-table';
import { PF_EXITING } from '../../platform/linux/proc/proc';
import type { MigrationOptions, Migrator } from '../../migration/common/operations';
import type { TreeInspector } from '../../migration/source/tree-inspector';
import type { IncomingMigrations } from '../../migration/target/incoming-migrations';
import { applyWorkerRestrictions, taskNodeSets } from '../../cluster/rpc/worker-placement';

type Dependencies = Pick<
  RootAgentContext,
  'cgroups' | 'config' | 'journal' | 'remoteTrees' | 'guests' | 'peers' | 'table' | 'taskHost' | 'tasks'
>;

// Each round rescans the node for children of trees that could not leave, and for processes that started or
// arrived since the last round.
const MAX_ROUNDS = 20;
// For awaiting a target, or the end of incoming migrations and of post-copy.
export const POLL_INTERVAL_MS = 250;
// How long a tree is retried after its first temporary obstacle, such as an unavailable target or a missing
// safe point.
export const RETRY_TIMEOUT_MS = 30_000;
// How long a drain waits for the orphans of guests to exit before reporting the orphans. A guest's children
// often exit a moment after the guest.
const ORPHAN_GRACE_MS = 5000;

export type ReportEvent = (event: DrainEvent) => void;

/** A tree or task that this node has admitted, and that does not run yet. */
interface Arrival {
  readonly pid: number;
  readonly comm: string;
}

/** The services that list this node's processes and migrate them. */
export interface DrainDeps {
  readonly agent: Dependencies;
  readonly balancer: Balancer;
  readonly capabilities: CapabilityStore;
  readonly treeInspector: TreeInspector;
  readonly incomingMigrations: IncomingMigrations;
  readonly migrations: Pick<Migrator, 'migrateAsSystem'>;
  readonly postcopyServer: PostcopyServer;
}

/** How a drain with a deadline (departure.ts) or an eviction from a workstation differs from an ordinary drain. */
interface DrainOptions {
  /** The PIDs of the only trees that must leave. */
  readonly only?: ReadonlySet<number>;
  /** The reason for the migrations, for the log. */
  readonly reason?: string;
  readonly retryTimeoutMs?: number;
  readonly migration?: MigrationOptions;
}

export class Drain {
  private state: DrainState = INITIAL_DRAIN_STATE;
  private treeCount = 0;
  /** When each tree met its first temporary obstacle, by PID. */
  private readonly delayedSinceMs = new Map<number, number>();
  private onMigrationEnd = (): void => undefined;

  /**
   * @param scope the trees that must leave. `guests` selects only other nodes' trees. `movable` adds
   *   this node's own trees that may migrate automatically, and `all` adds every tree that can migrate.
   */
  constructor(
    private readonly deps: DrainDeps,
    private readonly scope: 'guests' | 'movable' | 'all',
    private readonly report: ReportEvent,
    private readonly abortSignal: AbortSignal,
    private readonly options: DrainOptions = {},
  ) {}

  /**
   * Resolves when no more trees can migrate, or after `MAX_ROUNDS` rounds. After an abort, resolves when the
   * migrations in progress have finished.
   */
  async run(): Promise<void> {
    let arriving: readonly Arrival[] = [];
    for (let round = 0; round < MAX_ROUNDS && !this.abortSignal.aborted; round++) {
      const trees = this.listPending();
      arriving = this.listArrivals();
      if (trees.length > 0) await this.migrateAll(trees);
      else if (arriving.length > 0) await pause(POLL_INTERVAL_MS);
      else break;
    }
    await this.waitForPostcopy();
    const detached = this.options.only === undefined ? await this.awaitDetached() : [];
    await this.reportStuck();
    this.reportLateArrivals(arriving);
    if (this.options.only === undefined)
      for (const event of [...detached, ...this.listRemoteOffspring()])
        this.report({ ...event, migratable: true });
  }

  /** Returns the trees that must leave and have not been tried yet. */
  listPending(): DrainCandidate[] {
    const trees = treesToDrain(this.listResidents(), new Set(this.state.stuck.keys()));
    return trees.filter(({ pid }) => this.options.only?.has(pid) ?? true);
  }

  /** Returns the latest reason why a tree could not migrate, if any. */
  obstacleOf(pid: number): string | undefined {
    return this.state.stuck.get(pid);
  }

  /** Returns the admitted trees and tasks that do not run yet, and that will have to leave. */
  listArrivals(): Arrival[] {
    const { agent, incomingMigrations } = this.deps;
    if (this.options.only !== undefined) return [];
    return [
      ...incomingMigrations.incomingPids.map((pid) => ({ pid, comm: incomingMigrations.commOf(pid) })),
      ...agent.taskHost.incomingTasks().map(({ pid, file }) => ({ pid, comm: file })),
    ].filter(({ pid }) => this.scope !== 'guests' || homeOf(pid) !== agent.peers.self.id);
  }

  /** Lists the trees that a guest has forked here and that have migrated separately. Their deputies stay here. */
  listRemoteOffspring(): DrainEvent[] {
    const { peers, remoteTrees, table } = this.deps.agent;
    return remoteTrees.all().flatMap((tree) => {
      const { pid, comm, node } = tree.record;
      const deputy = table.byOuterPid(tree.outerPid(pid));
      return deputy !== undefined && node !== peers.self.id && this.belongsToOtherNode(deputy)
        ? { pid, comm, reason: `the process runs on ${peers.name(node)}, but this node is its home` }
        : [];
    });
  }

  /**
   * Lists the daemons and orphans that guests have forked here. Such a process is not part of the guest's tree,
   * and cannot outlive this node, the process's home. Omits a process whose migration has failed, because
   * `reportStuck` reports such a process.
   */
  listDetached(): DrainEvent[] {
    return this.listResidents()
      .filter((resident) => this.isDetachedFromGuest(resident) && !this.state.stuck.has(resident.pid))
      .map(({ pid, name }) => ({ pid, comm: name, reason: 'the process has detached from its guest' }));
  }

  // Returns the detached processes that remain after `ORPHAN_GRACE_MS`. Does not wait if there are none.
  private async awaitDetached(): Promise<DrainEvent[]> {
    const untilMs = performance.now() + ORPHAN_GRACE_MS;
    for (;;) {
      const detached = this.listDetached();
      if (detached.length === 0 || this.abortSignal.aborted || performance.now() > untilMs) return detached;
      await pause(POLL_INTERVAL_MS);
    }
  }

  private isDetachedFromGuest({ pid, isGuest, parent }: DrainCandidate): boolean {
    const process = isGuest || parent !== undefined ? undefined : this.deps.agent.table.byPid(pid);
    if (process?.kind !== 'guest') return false;
    // The flag belongs to the main thread, which can exit long before the other threads. A zombie has the flag too.
    const isExiting = (process.stat.flags & PF_EXITING) !== 0 && process.stat.threads <= 1;
    return !isExiting && this.belongsToOtherNode(process);
  }

  /** Returns whether the process is in the cgroup of another node's guest, even of a guest that has left. */
  private belongsToOtherNode(process: NodeProcess): boolean {
    const { agent } = this.deps;
    const guest = enclosingGuestOf(agent, process);
    return guest !== undefined && homeOf(guest.record.pid) !== agent.peers.self.id;
  }

  // Reports the trees and tasks that had not started in time for the last round, unless their arrival has
  // failed.
  private reportLateArrivals(arrivals: readonly Arrival[]): void {
    const present = new Set([...this.listArrivals().map(({ pid }) => pid), ...this.pidsHere()]);
    for (const { pid, comm } of arrivals)
      if (present.has(pid))
        this.report({ pid, comm, reason: 'the process was still arriving; try again', migratable: true });
  }

  private pidsHere(): Set<number> {
    const { table, taskHost } = this.deps.agent;
    const processes = table.all().filter((process) => this.isResident(process));
    return new Set(
      [...processes, ...taskHost.runningTasks().map(({ start }) => start)].map(({ pid }) => pid),
    );
  }

  // A migrated tree may still be fetching memory from this node, and the caller may be about to power the
  // node off.
  private async waitForPostcopy(): Promise<void> {
    while (this.deps.postcopyServer.isServing && !this.abortSignal.aborted) await pause(POLL_INTERVAL_MS);
  }

  /** Migrates the trees, starting in the given order. Resolves when each tree has left or is stuck. */
  async migrateAll(
    trees: readonly DrainCandidate[],
    maxConcurrent = maxConcurrentMigrations(availableParallelism()),
  ): Promise<void> {
    this.treeCount += trees.length;
    this.report({ treeCount: this.treeCount });
    this.state = withTrees(this.state, trees);
    for (;;) {
      if (this.abortSignal.aborted) this.state = stopped(this.state);
      this.startMigrations(maxConcurrent);
      if (activeMigrationCount(this.state) === 0 && this.state.waiting.length === 0) return;
      await new Promise<void>((resolve) => {
        this.onMigrationEnd = resolve;
        setTimeout(resolve, POLL_INTERVAL_MS);
      });
    }
  }

  private startMigrations(maxConcurrent: number): void {
    const { agent, balancer } = this.deps;
    const view = balancer.schedulerState;
    const nodes = agent.peers.otherNodes.map(({ id }) => id);
    const nowMs = performance.now();
    // While a tree waits, the tree can exit, or somebody else can migrate it.
    const here = this.pidsHere();
    const waiting = this.state.waiting.filter(({ pid }) => here.has(pid));
    const next = startDrainMigrations(
      withTrees(this.state, waiting),
      view,
      maxConcurrent,
      nowMs,
      DEFAULT_POLICY,
      Math.random,
      (tree) => mayGetTarget(this.state, tree, nodes, view, nowMs, DEFAULT_POLICY) && this.mayRetry(tree.pid),
    );
    this.state = next.state;
    for (const migration of next.migrations) void this.migrateTree(migration);
  }

  // Returns whether there is time to wait for a temporary obstacle. The first call starts the tree's timeout.
  private mayRetry(pid: number): boolean {
    const sinceMs = this.delayedSinceMs.get(pid) ?? performance.now();
    this.delayedSinceMs.set(pid, sinceMs);
    return performance.now() < sinceMs + (this.options.retryTimeoutMs ?? RETRY_TIMEOUT_MS);
  }

  private async migrateTree(migration: DrainMigration): Promise<void> {
    const { agent, migrations } = this.deps;
    const { pid, name } = migration.tree;
    const reason = this.options.reason ?? `draining ${agent.peers.self.name}`;
    const refusal = await migrations.migrateAsSystem(pid, String(migration.node), reason, {
      ...this.options.migration,
      needsPermission: this.scope === 'movable',
    });
    this.state = this.stateAfter(migration, refusal);
    if (refusal === undefined) this.report({ pid, comm: name, target: agent.peers.name(migration.node) });
    this.onMigrationEnd();
  }

  private stateAfter(migration: DrainMigration, refusal: Refusal | undefined): DrainState {
    const { state } = this;
    const { pid } = migration.tree;
    const nowMs = performance.now();
    if (refusal === undefined)
      return finishDrainMigration(state, migration, undefined, nowMs, DEFAULT_POLICY);
    const message = formatRefusal(refusal);
    if (isAwaitingSafePoint(refusal))
      return postponeDrainMigration(state, migration, message, this.mayRetry(pid));
    return isTemporary(refusal) && this.mayRetry(pid)
      ? deferDrainMigration(state, migration, message, nowMs)
      : finishDrainMigration(state, migration, message, nowMs, DEFAULT_POLICY);
  }

  // Failures are reported only at the end, because a tree that one node refused may later have gone to
  // another node or exited.
  private async reportStuck(): Promise<void> {
    const { agent, treeInspector } = this.deps;
    agent.table.refreshChanged();
    for (const [pid, message] of this.state.stuck) {
      const task = agent.taskHost.runningTasks().find(({ start }) => start.pid === pid);
      const process = agent.table.byPid(pid);
      if (task !== undefined) this.report({ pid, comm: task.start.file, reason: message, migratable: true });
      if (task !== undefined || process === undefined) continue;
      // A tree that cannot be inspected must not end the report, and keeps the reason of its last attempt.
      const reason = (await treeInspector.facts(process).catch(() => undefined))?.reason;
      const obstacle = (reason && formatRefusal(reason)) ?? this.nodeSetObstacle(process);
      this.report({
        pid,
        comm: process.stat.comm,
        reason: obstacle ?? `${message}${this.formatNodeSetNote(process)}`,
        migratable: obstacle === undefined,
      });
    }
  }

  // A tree whose allow and deny lists exclude all other nodes is reported as not migratable. An allowed node
  // that is merely down does not count, because the outage is temporary.
  private nodeSetObstacle(process: NodeProcess): string | undefined {
    const { peers } = this.deps.agent;
    if (this.staysWithGpu(process)) return HOME_GPU_REASON;
    const sets = this.allowedNodeSets(process);
    if (peers.otherNodes.some(({ id }) => mayRunOn(sets, id))) return undefined;
    if (
      process.uid === 0 &&
      peers.otherNodes.length > 0 &&
      peers.otherNodes.every(({ isWorker }) => isWorker === true)
    )
      return "all other nodes are workers, which run none of root's processes";
    return `no other node is allowed: its user ${formatNodeSets(sets, (id) => peers.name(id)) ?? ''}`;
  }

  // Describes the tree's allow and deny lists, which explain why some nodes were not tried.
  private formatNodeSetNote(process: NodeProcess): string {
    const setsDescription = formatNodeSets(this.allowedNodeSets(process), (id) =>
      this.deps.agent.peers.name(id),
    );
    return setsDescription === undefined ? '' : ` (its user ${setsDescription})`;
  }

  private staysWithGpu(process: NodeProcess): boolean {
    const { agent, capabilities } = this.deps;
    return capabilities.mightUseHomeGpu(agent.table.treeOf(process));
  }

  private allowedNodeSets(process: NodeProcess): NodeSets {
    const { peers, table } = this.deps.agent;
    if (this.staysWithGpu(process)) return { allow: [peers.self.id] };
    const tree = table.treeOf(process);
    const sets = intersectNodeSets(tree.map((treeProcess) => this.deps.capabilities.nodeSets(treeProcess)));
    return applyWorkerRestrictions(sets, peers, process.pid, () => process.uid === 0);
  }

  /** Returns all processes and tasks that run on this node, whether or not they must leave. */
  listResidents(): DrainCandidate[] {
    const { table, taskHost } = this.deps.agent;
    table.refreshChanged();
    // Use CPU demand, because actual usage understates the load when processes compete for a CPU.
    const cpuDemand = new Map(this.deps.balancer.activeProcesses().map((usage) => [usage.pid, usage.demand]));
    const processes = table
      .all()
      .filter((process) => this.isResident(process))
      .map((process) => this.processToResident(process, cpuDemand.get(process.pid) ?? 0));
    return [...processes, ...taskHost.runningTasks().map((task) => this.taskToResident(task))];
  }

  private taskToResident({ start: { pid, file }, usage }: RunningTask): DrainCandidate {
    const { peers } = this.deps.agent;
    const { self } = peers;
    const home = homeOf(pid) ?? self.id;
    const isGuest = home !== self.id;
    return {
      pid,
      name: file,
      home,
      isGuest,
      parent: undefined,
      isTreeRoot: true,
      mustLeave: isGuest || this.scope !== 'guests',
      nodes: taskNodeSets(peers, pid),
      load: usage.cpus,
      rssBytes: usage.rssBytes,
    };
  }

  private isResident({ kind, outerPid, pid }: NodeProcess): boolean {
    // Skip a krgrun that waits for a JavaScript task, because the task migrates without the krgrun process.
    if (this.deps.agent.tasks.nodeOf(pid) !== undefined) return false;
    return (
      (kind === 'local' || (kind === 'guest' && !this.deps.incomingMigrations.hidesProcess(pid))) &&
      outerPid !== process.pid
    );
  }

  private processToResident(process: NodeProcess, cpuDemand: number): DrainCandidate {
    const { agent, capabilities, balancer } = this.deps;
    const { pid, kind, stat } = process;
    const parent = agent.table.byOuterPid(process.parentOuterPid);
    const home = homeNode(pid) ?? agent.peers.self.id;
    const isRoot = kind === 'guest' && agent.guests.get(pid) !== undefined;
    const isGuest = isRoot && home !== agent.peers.self.id;
    return {
      pid,
      name: stat.comm,
      home,
      isGuest,
      parent: parent !== undefined && this.isResident(parent) ? parent.pid : undefined,
      isTreeRoot: isTreeRoot(agent, process),
      mustLeave:
        isGuest ||
        (this.scope !== 'guests' &&
          hasHome(process) &&
          (this.scope === 'all' || capabilities.mayMigrate(process))),
      nodes: this.allowedNodeSets(process),
      load: Math.max(cpuDemand, balancer.loadOf(pid)),
      rssBytes: agent.table.treeOf(process).reduce((sum, treeProcess) => sum + treeProcess.stat.rssBytes, 0),
    };
  }
}

// These limits of the preflight depend on the node's load or on other processes, and a drain reduces both.
const INSPECTION_LIMITS: ReadonlySet<Refusal['code']> = new Set([
  'kernel-table-too-large',
  'lock-table-too-long',
  'other-process-unreadable',
  'too-much-to-inspect',
  'tree-too-large',
] as const);

function isTemporary({ kind, code }: Refusal): boolean {
  return kind === 'busy' || kind === 'unreachable' || INSPECTION_LIMITS.has(code);
}
