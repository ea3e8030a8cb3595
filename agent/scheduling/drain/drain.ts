// Drains this node (`krgadm nodes expel`): migrates the selected process trees to other nodes, several
// trees at a time. drain-service.ts keeps the node from accepting processes in the meantime.
// scheduler/rules/drain.ts chooses the targets.
import { availableParallelism } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { homeNode, homeOf, type DrainEvent, type TaskStart__Output } from '../../../proto';
import { intersectNodeSets, mayRunOn, formatNodeSets, type NodeSets } from '../../../proto/node-sets';
import { formatRefusal, isAwaitingSafePoint } from '../../../proto/errors';
import { DEFAULT_POLICY } from '../../../scheduler/config/config';
import {
  startDrainMigrations,
  finishDrainMigration,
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
import type { CapabilityStore } from '../../migration/trees/capability-store';
import { applyUntrustedRestrictions } from '../../cluster/rpc/untrusted-placement';
import type { PostcopyServer } from '../../migration/source/postcopy-server';
import type { RunningTask } from '../../migration/tasks/hosted-task';
import { isTreeRoot } from '../../migration/trees/nested-trees';
import { hasHome, type NodeProcess } from '../../platform/linux/process-table';
import type { Migrator } from '../../migration/common/operations';
import type { TreeInspector } from '../../migration/source/tree-inspector';
import type { IncomingMigrations } from '../../migration/target/incoming-migrations';

type Dependencies = Pick<
  RootAgentContext,
  'journal' | 'remoteTrees' | 'guests' | 'peers' | 'table' | 'taskHost' | 'tasks'
>;

// Each round rescans the node for children of trees that could not leave, and for processes that started or
// arrived since the last round.
const MAX_ROUNDS = 20;
const POLL_INTERVAL_MS = 250; // for awaiting the end of incoming migrations and of post-copy
// How long, from its start, a drain waits for trees to reach a safe point.
const SAFE_POINT_TIMEOUT_MS = 30_000;

type ReportEvent = (event: DrainEvent) => void;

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

export class Drain {
  private state: DrainState = INITIAL_DRAIN_STATE;
  private treeCount = 0;
  private readonly safePointDeadlineMs = performance.now() + SAFE_POINT_TIMEOUT_MS;

  /**
   * @param scope the trees that must leave. `guests` selects only other nodes' trees. `movable` adds
   *   this node's own trees that may migrate automatically, and `all` adds every tree that can migrate.
   */
  constructor(
    private readonly deps: DrainDeps,
    private readonly scope: 'guests' | 'movable' | 'all',
    private readonly report: ReportEvent,
    private readonly abortSignal: AbortSignal,
  ) {}

  /**
   * Resolves when no more trees can migrate, or after `MAX_ROUNDS` rounds. After an abort, resolves when the
   * migrations in progress have finished.
   */
  async run(): Promise<void> {
    const { incomingMigrations } = this.deps;
    let arriving: readonly TaskStart__Output[] = [];
    for (let round = 0; round < MAX_ROUNDS && !this.abortSignal.aborted; round++) {
      const trees = treesToDrain(this.listResidents(), new Set(this.state.stuck.keys()));
      arriving = this.listIncomingTasks();
      if (trees.length > 0) await this.migrateAll(trees);
      else if (incomingMigrations.hasIncoming || arriving.length > 0) await pause(POLL_INTERVAL_MS);
      else break;
    }
    await this.waitForPostcopy();
    await this.reportStuck();
    this.reportLateTasks(arriving);
  }

  // Returns the admitted tasks that do not run yet, and that will have to leave.
  private listIncomingTasks(): TaskStart__Output[] {
    const { peers, taskHost } = this.deps.agent;
    return taskHost
      .incomingTasks()
      .filter(({ pid }) => this.scope !== 'guests' || homeOf(pid) !== peers.self.id);
  }

  // Reports the tasks that had not started in time for the last round, unless their arrival has failed.
  private reportLateTasks(tasks: readonly TaskStart__Output[]): void {
    const { taskHost } = this.deps.agent;
    for (const { pid, file } of tasks)
      if (taskHost.isExpecting(pid) || taskHost.isRunning(pid))
        this.report({ pid, comm: file, reason: 'the task was still arriving; try again', migratable: true });
  }

  // A migrated tree may still be fetching memory from this node, and the caller may be about to power the
  // node off.
  private async waitForPostcopy(): Promise<void> {
    while (this.deps.postcopyServer.isServing && !this.abortSignal.aborted) await pause(POLL_INTERVAL_MS);
  }

  private migrateAll(trees: readonly DrainCandidate[]): Promise<void> {
    this.treeCount += trees.length;
    this.report({ treeCount: this.treeCount });
    this.state = withTrees(this.state, trees);
    return new Promise((resolve) => {
      const advance = (): void => {
        this.startMigrations(advance);
        if (activeMigrationCount(this.state) === 0 && this.state.waiting.length === 0) resolve();
      };
      this.abortSignal.addEventListener(
        'abort',
        () => {
          this.state = stopped(this.state);
          advance();
        },
        { once: true },
      );
      advance();
    });
  }

  private startMigrations(advance: () => void): void {
    const next = startDrainMigrations(
      this.state,
      this.deps.balancer.schedulerState,
      maxConcurrentMigrations(availableParallelism()),
      performance.now(),
      DEFAULT_POLICY,
      Math.random,
    );
    this.state = next.state;
    for (const migration of next.migrations) void this.migrateTree(migration).then(advance);
  }

  private async migrateTree(migration: DrainMigration): Promise<void> {
    const { agent, migrations } = this.deps;
    const { pid, name } = migration.tree;
    const reason = `draining ${agent.peers.self.name}`;
    const rejection = await migrations.migrateAsSystem(pid, String(migration.node), reason);
    const refusal = rejection && formatRefusal(rejection);
    const nowMs = performance.now();
    this.state =
      refusal !== undefined && isAwaitingSafePoint(rejection)
        ? postponeDrainMigration(this.state, migration, refusal, nowMs < this.safePointDeadlineMs)
        : finishDrainMigration(this.state, migration, refusal, nowMs, DEFAULT_POLICY);
    if (refusal === undefined) this.report({ pid, comm: name, target: agent.peers.name(migration.node) });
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
      const { reason } = await treeInspector.facts(process);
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
    const sets = this.allowedNodeSets(process);
    if (peers.otherNodes.some(({ id }) => mayRunOn(sets, id))) return undefined;
    if (peers.self.isUntrusted !== true && peers.otherNodes.every(({ isUntrusted }) => isUntrusted === true))
      return 'all other nodes are untrusted, and may not run the process; see `krgadm why`';
    return `no other node is allowed: its user ${formatNodeSets(sets, (id) => peers.name(id)) ?? ''}`;
  }

  // Describes the tree's allow and deny lists, which explain why some nodes were not tried.
  private formatNodeSetNote(process: NodeProcess): string {
    const setsDescription = formatNodeSets(this.allowedNodeSets(process), (id) =>
      this.deps.agent.peers.name(id),
    );
    return setsDescription === undefined ? '' : ` (its user ${setsDescription})`;
  }

  private allowedNodeSets(process: NodeProcess): NodeSets {
    const { peers, table } = this.deps.agent;
    const tree = table.treeOf(process);
    return applyUntrustedRestrictions(
      intersectNodeSets(tree.map((treeProcess) => this.deps.capabilities.nodeSets(treeProcess))),
      peers,
      process.pid,
      () => this.deps.capabilities.hasUntrustedOptIn(tree),
    );
  }

  private listResidents(): DrainCandidate[] {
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
      nodes: applyUntrustedRestrictions({}, peers, pid),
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
