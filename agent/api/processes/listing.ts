// Builds this node's process list as `Process` messages for krgps. Processes appear under their cluster-wide
// PIDs. Deputies (the relays that replace migrated processes on their home node) are listed only while the
// remote node is unreachable. Guests (processes that migrated to this node) are included. The reasons why a
// process cannot migrate are computed only on request.
import {
  homeNode,
  homeOf,
  type ProcessRelations,
  type ListRequest__Output,
  type Process,
} from '../../../proto';
import { failure, formatRefusal } from '../../../proto/errors';
import type { RootAgentContext } from '../../root-context';
import type { EnclosingGuest } from '../../migration/trees/guests';
import type { PostcopyClient } from '../../migration/target/postcopy-client';
import type { CapabilityStore } from '../../migration/trees/capability-store';
import { isForkedByGuest } from '../../../proto/pid';
import type { DirectSignals } from '../../migration/source/direct-signals';
import type { FrozenTree, FrozenTrees } from '../../migration/source/frozen-trees';
import { processRelationsOf, clusterVisiblePid } from '../../migration/trees/process-relations';
import { isNestedRoot } from '../../migration/trees/nested-trees';
import { KeyedMutex } from '../../platform/daemon/keyed-mutex';
import { NumberSet } from '../../../proto/number-set';
import { isWaitingJob, isHidden, type NodeProcess } from '../../platform/linux/process-table';
import { readUptimeMs, TICK_MS } from '../../platform/linux/proc/proc';
import type { TreeInspector } from '../../migration/source/tree-inspector';
import type { IncomingMigrations } from '../../migration/target/incoming-migrations';
import { guestTaskRow } from '../../migration/tasks/task-sample';
import { terminalName } from '../../platform/linux/terminal';
import { DescriptorIndex } from '../../migration/preflight/descriptor-index';
import { homeUidOf } from '../../platform/linux/mapped-users';

type Dependencies = Pick<
  RootAgentContext,
  | 'cgroups'
  | 'config'
  | 'files'
  | 'guestNamespace'
  | 'guests'
  | 'peers'
  | 'remoteTrees'
  | 'table'
  | 'taskHost'
  | 'tasks'
>;

const MAX_CHILDREN = 100; // listed with `withRelatives`
// The process waits for its home node, or the home node cannot reach the node that runs the process.
const STATE_WAITING_FOR_NODE = 'F';
const STATE_QUEUED = 'Q'; // krgrun waits for capacity
const STATE_SUSPENDED = 'W'; // suspended to disk; ps(1) once used the letter for paging
const STATE_POSTCOPY = 'm'; // part of the memory is still on the source node

/**
 * Returns the state letter followed by the modifiers of ps(1): nice value, session leader, multithreaded,
 * foreground.
 */
export function stateLetters(
  { stat, pid }: Pick<NodeProcess, 'stat' | 'pid'>,
  { group, session, ttyNr, foreground: foregroundGroup }: Required<ProcessRelations>,
): string {
  const nice = stat.nice < 0 ? '<' : stat.nice > 0 ? 'N' : '';
  const leader = session === pid ? 's' : '';
  const threads = stat.threads > 1 ? 'l' : '';
  const foreground = foregroundGroup === group && ttyNr !== 0 ? '+' : '';
  return `${stat.state}${nice}${leader}${threads}${foreground}`;
}

// Replaces the kernel's state letter with F while the process waits for its home node, and appends m during
// post-copy.
function formatState(letters: string, isInDoubt: boolean, isPostcopyActive: boolean): string {
  return `${isInDoubt ? `${STATE_WAITING_FOR_NODE}${letters.slice(1)}` : letters}${isPostcopyActive ? STATE_POSTCOPY : ''}`;
}

/** The components that track process trees in the middle of a migration. */
export interface MigrationState {
  readonly directSignals: Pick<DirectSignals, 'isProvisional'>;
  readonly frozenTrees: FrozenTrees;
  readonly incomingMigrations: IncomingMigrations;
  readonly postcopyClient: PostcopyClient;
}

export class ProcessListing {
  /**
   * Each check of a listing keeps an index of all descriptors, so the listings take turns. The listings of
   * selected processes do not wait for those of all processes.
   */
  private readonly reasonsMutex = new KeyedMutex();

  constructor(
    private readonly agent: Dependencies,
    private readonly treeInspector: TreeInspector,
    private readonly capabilities: CapabilityStore,
    private readonly loadOf: (pid: number) => number,
    private readonly migrationState: MigrationState,
    private readonly queueReasonOf: (process: NodeProcess) => string | undefined = () => undefined,
  ) {}

  /**
   * Lists all processes of this node, or only `request.pids` if given (and their relatives, with
   * `withRelatives`). With `withReasons`, every file descriptor is inspected too, which costs about 1 ms per
   * process.
   */
  async list(request: ListRequest__Output): Promise<Process[]> {
    this.agent.table.refresh();
    const wantedPids = new NumberSet(request.pids);
    const candidates = [...this.visibleProcesses(), ...this.deputiesOfUnreachableGuests()];
    const isRelated = request.withRelatives ? this.makeRelativeFilter(wantedPids) : undefined;
    const selected =
      wantedPids.size === 0
        ? candidates
        : candidates.filter(
            (process) => wantedPids.has(this.clusterPid(process)) || isRelated?.(process) === true,
          );
    const frozenCopies = new Set(selected.filter((process) => this.isFrozenCopy(process)));
    const args = await this.agent.files.procMemory.arguments(selected);
    const rows = selected.map((process, index) => ({
      ...this.toRow(process),
      ...this.unreachableRowFields(process),
      args: args[index] ?? [],
      isFrozenCopy: frozenCopies.has(process),
      ...this.agent.tasks.rowOf(this.clusterPid(process)),
    })); // For a task, `rowOf` overrides the row of the local krgrun process with the task's real location.
    if (request.withReasons)
      await this.reasonsMutex.runExclusive(Math.sign(wantedPids.size), () =>
        this.addMigrationReasons(selected, rows),
      );
    return request.node === 0
      ? rows
      : [...rows.filter(({ node }) => node === request.node), ...this.guestTasks(wantedPids)];
  }

  // Returns a filter that accepts the relatives of the wanted processes: their ancestors on this node up to
  // the session leader (also if the wanted process has migrated and left a deputy), and up to MAX_CHILDREN of
  // their children.
  private makeRelativeFilter(wantedPids: NumberSet): (process: NodeProcess) => boolean {
    const { guests, cgroups, table } = this.agent;
    const ancestors = new Set<number>();
    for (const wantedProcess of table.all().filter((process) => wantedPids.has(this.clusterPid(process)))) {
      let process: NodeProcess | undefined = wantedProcess;
      while (process !== undefined && !isHidden(process) && !ancestors.has(process.outerPid)) {
        ancestors.add(process.outerPid);
        const isSessionLeader: boolean = process.stat.session === process.outerPid;
        process = isSessionLeader ? undefined : table.byOuterPid(process.parentOuterPid);
      }
    }
    const guestOf = ({ kind, outerPid }: NodeProcess): EnclosingGuest | undefined =>
      kind === 'guest' ? guests.ofCgroup(cgroups.nameOf(outerPid)) : undefined;
    let childCount = 0;
    return (process) =>
      ancestors.has(process.outerPid) ||
      (wantedPids.has(this.parentPid(process, guestOf(process))) && (childCount += 1) <= MAX_CHILDREN);
  }

  private async addMigrationReasons(selected: readonly NodeProcess[], rows: Process[]): Promise<void> {
    const index = new DescriptorIndex(this.agent);
    for (const [position, process] of selected.entries()) {
      const processRow = rows[position];
      if (processRow?.cantmove !== '') continue;
      const { unsafePoint, reason = unsafePoint } = await this.treeInspector
        .quickCheck(process, index)
        .catch((error: unknown) => ({ unsafePoint: undefined, reason: failure('the check failed', error) }));
      processRow.cantmove = reason === undefined ? '' : formatRefusal(reason);
      const { mayMigrate, reason: why } = this.capabilities.migrationRule(process);
      processRow.noAutoReason = mayMigrate ? '' : why;
    }
  }

  // Lists the tasks of other home nodes that run here. These rows are used only when a request names this
  // node. Otherwise the tasks' home nodes list the tasks, with more detail.
  private guestTasks(wantedPids: NumberSet): Process[] {
    const {
      taskHost,
      peers: { self },
    } = this.agent;
    return taskHost
      .runningTasks()
      .filter(
        ({ start: { pid } }) => homeOf(pid) !== self.id && (wantedPids.size === 0 || wantedPids.has(pid)),
      )
      .map((task) => guestTaskRow(task, self.id));
  }

  /**
   * Returns the processes that the cluster should see, as of the last scan of the process table. Excludes
   * deputies, krg's own helpers, and restored copies whose migration is not yet known to be committed.
   */
  visibleProcesses(): NodeProcess[] {
    return this.agent.table
      .all()
      .filter(
        (process) =>
          process.kind === 'local' ||
          (process.kind === 'guest' &&
            !this.migrationState.incomingMigrations.hidesProcess(process.pid) &&
            !this.isMigratedZombie(process)),
      );
  }

  // Detects the remains of a guest that migrated onward and was killed here. The process shows as a zombie
  // while its threads exit one by one.
  private isMigratedZombie({ outerPid, stat }: NodeProcess): boolean {
    const { guests, cgroups } = this.agent;
    return stat.state === 'Z' && guests.ofCgroup(cgroups.nameOf(outerPid)) === undefined;
  }

  /**
   * Returns the process's cluster-wide PID. A process whose PID is outside the cluster's ranges gets an
   * alias: a number that encodes the node and the outer PID.
   */
  clusterPid(process: Pick<NodeProcess, 'pid' | 'outerPid'>): number {
    return clusterVisiblePid(this.agent, process);
  }

  /** Builds the row of one process from the last scan, without the command-line arguments. */
  toRow(process: NodeProcess): Process {
    const { guest, permissions } = this.readCgroupFacts(process);
    const isRoot = guest?.record.pid === process.pid;
    const self = this.agent.peers.self.id;
    const { stat } = process;
    const relations = processRelationsOf(this.agent, process);
    const letters = stateLetters({ stat, pid: this.clusterPid(process) }, relations);
    const waitReason = this.waitReasonOf(process);
    const postcopyStatus = this.migrationState.postcopyClient.problemOf(guest?.record.pid ?? 0);
    return {
      pid: this.clusterPid(process),
      ppid: this.parentPid(process, guest),
      node: self,
      home: homeNode(process.pid) ?? self,
      nmigs: guest?.record.pids.includes(process.pid) === true ? guest.record.nmigs : 0,
      state: formatState(letters, waitReason !== undefined, postcopyStatus !== undefined),
      cpuMs: stat.cpuTicks * TICK_MS + (isRoot ? guest.record.cpuMsBefore : 0),
      comm: stat.comm,
      uid: homeUidOf(this.agent.config, process.uid),
      rssBytes: stat.rssBytes,
      load: this.loadOf(process.pid),
      ...permissions,
      ageMs: isRoot ? Date.now() - guest.record.startTimeMs : readUptimeMs() - stat.startTicks * TICK_MS,
      treeRoot: this.treeRootOf(process, guest),
      tty: terminalName(relations.ttyNr),
      cantmove: waitReason ?? postcopyStatus ?? '',
      isKrg: this.isKrg(process),
      ...this.queueFields(process, letters),
    };
  }

  // Thousands of jobs may wait in the queue. Such a job has no cgroup of its own yet, so its cgroup is not read.
  private readCgroupFacts(process: NodeProcess): {
    guest?: EnclosingGuest | undefined;
    permissions?: Partial<Process>;
  } {
    if (isWaitingJob(process) && this.queueReasonOf(process) !== undefined) return {};
    const guest = this.agent.guests.ofCgroup(this.agent.cgroups.nameOf(process.outerPid));
    return { guest, permissions: this.migrationPermissions(process) };
  }

  private queueFields(process: NodeProcess, letters: string): Partial<Process> {
    const cantmove = this.queueReasonOf(process);
    return cantmove === undefined ? {} : { state: letters.replace(/^[RS]/, STATE_QUEUED), cantmove };
  }

  // Detects the agent, and the `unshare` process that created the guest PID namespace. krg's other helpers
  // are never listed.
  private isKrg({ outerPid }: NodeProcess): boolean {
    return outerPid === process.pid || outerPid === this.agent.guestNamespace.unsharePid;
  }

  private migrationPermissions(
    process: NodeProcess,
  ): Pick<Process, 'autoMigratable' | 'locked' | 'allow' | 'deny'> {
    const { mayMigrate: autoMigratable, locked, nodes } = this.capabilities.permissions(process);
    return { autoMigratable, locked, allow: [...(nodes.allow ?? [])], deny: [...(nodes.deny ?? [])] };
  }

  /**
   * Explains why a frozen or paused process is waiting for its home node, or returns undefined if the process
   * is not waiting. Such a process is usually no longer, or not yet, registered as a guest, so the migration
   * state is searched first.
   */
  waitReasonOf(process: NodeProcess): string | undefined {
    return (
      this.frozenTreeOf(process)?.problem ??
      this.migrationState.incomingMigrations.problemOf(process.pid) ??
      this.leaseWaitReason(process)
    );
  }

  private frozenTreeOf({ outerPid }: NodeProcess): FrozenTree | undefined {
    return this.migrationState.frozenTrees
      .all()
      .find(({ record }) => record.processes.some((treeProcess) => treeProcess.outerPid === outerPid));
  }

  // Lets pid-holders.ts distinguish the two copies of a migrating process from two processes with the same PID.
  private isFrozenCopy(process: NodeProcess): boolean {
    return (
      isForkedByGuest(process.pid) &&
      (this.frozenTreeOf(process) !== undefined ||
        this.migrationState.directSignals.isProvisional(process.outerPid))
    );
  }

  private leaseWaitReason({ kind, outerPid }: NodeProcess): string | undefined {
    const { guests, peers } = this.agent;
    const home = kind === 'guest' ? guests.awaitedHome(outerPid) : undefined;
    return home === undefined ? undefined : `frozen until home node ${peers.name(home)} responds`;
  }

  // Returns the deputies of this home node's processes whose remote node is unreachable and therefore cannot
  // list them.
  private deputiesOfUnreachableGuests(): NodeProcess[] {
    const { remoteTrees, table } = this.agent;
    const outerPids = remoteTrees
      .all()
      .filter((tree) => tree.describeOutage() !== undefined)
      .flatMap((tree) => tree.record.pids.map((pid) => tree.outerPid(pid)));
    return outerPids.flatMap((outerPid) => table.byOuterPid(outerPid) ?? []);
  }

  // Overrides the location and state in a deputy's row. The deputy's /proc entry identifies the migrated
  // process, but says nothing about that process's condition.
  private unreachableRowFields(process: NodeProcess): Partial<Process> {
    const tree =
      process.kind === 'deputy' ? this.agent.remoteTrees.findByProcess(this.clusterPid(process)) : undefined;
    if (tree === undefined) return {};
    const { node, nmigs, suspension } = tree.record;
    const state = suspension === undefined ? STATE_WAITING_FOR_NODE : STATE_SUSPENDED;
    return { node, nmigs, state, cantmove: tree.describeOutage() ?? '' };
  }

  // Returns the root of the tree with which a guest migrates, or 0 for a local process. A process that a
  // guest forked on this node can migrate on its own, and so is its own root.
  private treeRootOf(process: NodeProcess, guest: EnclosingGuest | undefined): number {
    return isNestedRoot(this.agent, process) ? process.pid : (guest?.record.pid ?? 0);
  }

  /**
   * Returns the parent's cluster-wide PID, or 0 if the parent is hidden. The root of a migrated tree reports
   * its parent on the home node, not the shim that is its parent here.
   */
  parentPid(process: NodeProcess, guest: EnclosingGuest | undefined): number {
    if (guest?.record.pid === process.pid) return guest.record.ppid;
    const parent = this.agent.table.byOuterPid(process.parentOuterPid);
    return parent === undefined || isHidden(parent) ? 0 : this.clusterPid(parent);
  }
}
