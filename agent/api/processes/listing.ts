// The processes of this node as messages for krgps: under cluster PIDs, deputies left out, reasons on demand.
import {
  homeNode,
  homeOf,
  type ProcessRelations,
  type ListRequest__Output,
  type Process,
} from '../../../proto';
import { formatRefusal } from '../../../proto/errors';
import type { RootAgentContext } from '../../root-context';
import type { EnclosingGuest } from '../../migration/trees/guests';
import type { PostcopyClient } from '../../migration/target/postcopy-client';
import type { CapabilityStore } from '../../migration/trees/capability-store';
import type { FrozenTrees } from '../../migration/source/frozen-trees';
import { processRelationsOf, clusterVisiblePid } from '../../migration/trees/process-relations';
import { isNestedRoot } from '../../migration/trees/nested-trees';
import { isHidden, type NodeProcess } from '../../platform/linux/process-table';
import { readUptimeMs, TICK_MS } from '../../platform/linux/proc/proc';
import type { TreeInspector } from '../../migration/source/tree-inspector';
import type { IncomingMigrations } from '../../migration/target/incoming-migrations';
import { guestTaskRow } from '../../migration/tasks/task-sample';
import { terminalName } from '../../platform/linux/terminal';
import { DescriptorIndex } from '../../migration/preflight/descriptor-index';

type Dependencies = Pick<
  RootAgentContext,
  'cgroups' | 'files' | 'guests' | 'peers' | 'remoteTrees' | 'table' | 'taskHost' | 'tasks'
>;

const MAX_CHILDREN = 100; // that are told with their parent
const STATE_WAITING_FOR_NODE = 'F'; // it waits for its home, or its home for its host
const STATE_POSTCOPY = 'm'; // part of its memory is still on the node it came from

/** The letter of the state with ps' additions: nice, session leader, threads, foreground. */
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

// In place of the kernel's letter F: it waits for its home.
function formatState(letters: string, isInDoubt: boolean, isPostcopyActive: boolean): string {
  return `${isInDoubt ? `${STATE_WAITING_FOR_NODE}${letters.slice(1)}` : letters}${isPostcopyActive ? STATE_POSTCOPY : ''}`;
}

/** Who knows of units that are not simply here. */
export interface MigrationState {
  readonly frozenTrees: FrozenTrees;
  readonly incomingMigrations: IncomingMigrations;
  readonly postcopyClient: PostcopyClient;
}

export class ProcessListing {
  constructor(
    private readonly agent: Dependencies,
    private readonly treeInspector: TreeInspector,
    private readonly capabilities: CapabilityStore,
    private readonly loadOf: (pid: number) => number,
    private readonly migrationState: MigrationState,
  ) {}

  /**
   * All processes of this node, or those asked for. With reasons every descriptor is looked at, too: about 1 ms
   * a process.
   */
  async list(request: ListRequest__Output): Promise<Process[]> {
    this.agent.table.refresh();
    const wantedPids = new Set(request.pids);
    const candidates = [...this.visibleProcesses(), ...this.deputiesOfUnreachableGuests()];
    const isRelated = request.withRelatives ? this.makeRelativeFilter(wantedPids) : undefined;
    const selected =
      wantedPids.size === 0
        ? candidates
        : candidates.filter(
            (process) => wantedPids.has(this.clusterPid(process)) || isRelated?.(process) === true,
          );
    const args = await this.agent.files.quota.arguments(selected);
    const rows = selected.map((process, index) => ({
      ...this.toRow(process),
      ...this.unreachableRowFields(process),
      args: args[index] ?? [],
      ...this.agent.tasks.rowOf(this.clusterPid(process)),
    })); // of a task its home tells where it is
    if (request.withReasons) await this.addMigrationReasons(selected, rows);
    return request.node === 0
      ? rows
      : [...rows.filter(({ node }) => node === request.node), ...this.guestTasks(wantedPids)];
  }

  // Whoever has started them here, whether they are still here or away, and whom they have started.
  private makeRelativeFilter(wantedPids: ReadonlySet<number>): (process: NodeProcess) => boolean {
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
      const { reason } = await this.treeInspector.quickCheck(process, index);
      processRow.cantmove = reason === undefined ? '' : formatRefusal(reason);
      const { mayMigrate, reason: why } = this.capabilities.migrationRule(process);
      processRow.noAutoReason = mayMigrate ? '' : why;
    }
  }

  // For who asks for this node alone: else their homes tell of them, and know more.
  private guestTasks(wantedPids: ReadonlySet<number>): Process[] {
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
   * Those the cluster is to see, as they were read last: no deputies, nothing of krg's own, no copy of which
   * nobody knows yet whether it will run.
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

  // Of a body that has moved on, and was killed here: its threads end one after the other.
  private isMigratedZombie({ outerPid, stat }: NodeProcess): boolean {
    const { guests, cgroups } = this.agent;
    return stat.state === 'Z' && guests.ofCgroup(cgroups.nameOf(outerPid)) === undefined;
  }

  /** The PID under which the cluster sees it. */
  clusterPid(process: Pick<NodeProcess, 'pid' | 'outerPid'>): number {
    return clusterVisiblePid(this.agent, process);
  }

  /** One of them as it was read last, without arguments. */
  toRow(process: NodeProcess): Process {
    const guest = this.agent.guests.ofCgroup(this.agent.cgroups.nameOf(process.outerPid));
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
      uid: process.uid,
      rssBytes: stat.rssBytes,
      load: this.loadOf(process.pid),
      ...this.migrationPermissions(process),
      ageMs: isRoot ? Date.now() - guest.record.startTimeMs : readUptimeMs() - stat.startTicks * TICK_MS,
      treeRoot: this.treeRootOf(process, guest),
      tty: terminalName(relations.ttyNr),
      cantmove: waitReason ?? postcopyStatus ?? '',
    };
  }

  private migrationPermissions(
    process: NodeProcess,
  ): Pick<Process, 'autoMigratable' | 'locked' | 'allow' | 'deny'> {
    const { mayMigrate: autoMigratable, locked, nodes } = this.capabilities.permissions(process);
    return { autoMigratable, locked, allow: [...(nodes.allow ?? [])], deny: [...(nodes.deny ?? [])] };
  }

  /**
   * Of a copy that waits for its home: what it waits for. Mostly it is no longer, or not yet, a body of which
   * more is known.
   */
  waitReasonOf(process: NodeProcess): string | undefined {
    const frozenTree = this.migrationState.frozenTrees
      .all()
      .find(({ record }) =>
        record.processes.some((treeProcess) => treeProcess.outerPid === process.outerPid),
      );
    return (
      frozenTree?.problem ??
      this.migrationState.incomingMigrations.problemOf(process.pid) ??
      this.leaseWaitReason(process)
    );
  }

  private leaseWaitReason({ kind, outerPid }: NodeProcess): string | undefined {
    const { guests, peers } = this.agent;
    const home = kind === 'guest' ? guests.awaitedHome(outerPid) : undefined;
    return home === undefined ? undefined : `frozen until home node ${peers.name(home)} responds`;
  }

  // Programs of this home whose host is silent, and does not tell of them.
  private deputiesOfUnreachableGuests(): NodeProcess[] {
    const { remoteTrees, table } = this.agent;
    const outerPids = remoteTrees
      .all()
      .filter((tree) => tree.describeOutage() !== undefined)
      .flatMap((tree) => tree.record.pids.map((pid) => tree.outerPid(pid)));
    return outerPids.flatMap((outerPid) => table.byOuterPid(outerPid) ?? []);
  }

  // What is read of a deputy tells nothing of its program but who it is.
  private unreachableRowFields(process: NodeProcess): Partial<Process> {
    const tree =
      process.kind === 'deputy' ? this.agent.remoteTrees.findByProcess(this.clusterPid(process)) : undefined;
    if (tree === undefined) return {};
    const { node, nmigs } = tree.record;
    return { node, nmigs, state: STATE_WAITING_FOR_NODE, cantmove: tree.describeOutage() ?? '' };
  }

  // What was born here in a body can leave by itself.
  private treeRootOf(process: NodeProcess, guest: EnclosingGuest | undefined): number {
    return isNestedRoot(this.agent, process) ? process.pid : (guest?.record.pid ?? 0);
  }

  /** Its parent's PID; a moved root's is the one it has at home, not its shim. */
  parentPid(process: NodeProcess, guest: EnclosingGuest | undefined): number {
    if (guest?.record.pid === process.pid) return guest.record.ppid;
    const parent = this.agent.table.byOuterPid(process.parentOuterPid);
    return parent === undefined || isHidden(parent) ? 0 : this.clusterPid(parent);
  }
}
