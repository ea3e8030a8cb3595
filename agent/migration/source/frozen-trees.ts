// Tracks the process trees that are frozen on this node for a migration or a checkpoint, and stores a durable
// record for each tree. After a crash, the next agent uses the records to thaw a tree, kill the tree, or
// replace its processes with deputies (the relays that keep the PIDs on the home node).
import { makePrivateDirectory, removePrivateDirectory } from '../../platform/daemon/private-directory';
import { join } from 'node:path';
import type { FrozenRef } from '../protocol/source-copy';
import { Cgroups } from '../../platform/linux/cgroups';
import type { DataLink } from '../common/data-link';
import type { ChannelPlan } from '../../platform/native/channel';
import type { PrivateResource } from './private-resources';
import type { PrecopyHelper } from '../../platform/criu/precopy-helper';
import type { CriuWorker } from '../../platform/criu/worker';
import type { PagesLink } from '../../platform/native/pages-link';
import { isDeputy, readStat } from '../../platform/linux/proc/proc';
import { RecordStore, type AttributesByPid } from '../../platform/daemon/record-store';
import type { DumpedWaits } from './thread-waits';
import type { ProcessRef } from '../../platform/linux/proc/process-ref';
import type { ReplacedFileCheck } from '../preflight/replaced-files';
import { endDowntime } from '../../platform/daemon/downtime';

const QUERY_HOME_AFTER_MS = 2000; // The home node normally sends its decision much sooner.

export interface FrozenProcess {
  readonly pid: number;
  readonly outerPid: number;
  readonly startTicks: number;
  /** The user and group at the freeze. Both are 0 for a tree of root's. */
  readonly owner: { readonly uid: number; readonly gid: number };
  readonly comm: string;
  readonly args: readonly string[];
  /**
   * The signals that were pending at the dump, with one entry per queued instance. These signals travel in
   * the images, so the deputy must not forward them again.
   */
  readonly dumpedSignals: readonly number[];
  /**
   * The process was stopped at the dump, so the guest starts out stopped. From then on, SIGCONT goes to the
   * deputy.
   */
  readonly wasStopped?: boolean;
  /** Descriptors that the deputy keeps open to preserve their file locks. */
  readonly keptFds: readonly number[];
  /**
   * Descriptors of the files on which the process has POSIX locks, if any of the locks is a write lock. The
   * helper krg-locks keeps these locks.
   */
  readonly ownLocked?: readonly number[];
  /**
   * What the deputy must do for the tree's own resources: give up a terminal (TTY), leave an IPC namespace
   * (IPC), or forward the signals of a process group (GROUP).
   */
  readonly privateResources: readonly PrivateResource[];
  /** Whether the images omit part of the process's memory, which krg-pages transfers separately. */
  readonly isLazy: boolean;
}

/**
 * A frozen process that keeps an address space alive for post-copy. On the home node, this is the krg-holder
 * left behind by a process that became a deputy. On a remote node, this is the frozen guest process itself.
 */
export interface MemoryHolder extends ProcessRef {
  readonly pid: number;
}

/**
 * The recovery record of a frozen tree. Written before the first process is frozen, updated when all
 * processes are frozen, and removed when no process is frozen any more.
 */
export interface FrozenRecord {
  readonly pid: number;
  readonly comm: string;
  /** The generation of the frozen copy. */
  readonly generation: number;
  readonly migrationId: number;
  readonly target: number;
  /**
   * True if the tree is frozen on the node where it started, and becomes deputies after the commit. False for
   * a guest, which is killed after the commit.
   */
  readonly isOriginal: boolean;
  /**
   * The cgroup under which the freeze cgroup is created, so that the parent does not appear empty. This is
   * the cgroup of the guest that forked the tree, or a cgroup in which another program placed the tree.
   */
  readonly parentCgroup?: string;
  /** The freeze cgroup was moved out of `parentCgroup`, because another program had frozen that cgroup. */
  readonly isRelocated?: boolean;
  /**
   * Makes the name of an original tree's freeze cgroup unique. A user can keep an earlier cgroup alive with a
   * process, and can still thaw that cgroup.
   */
  readonly freezerSuffix?: string;
  /** The image directory of a checkpoint. Undefined if the images go to the agent's default directory. */
  readonly directory?: string;
  readonly processes: readonly FrozenProcess[];
  readonly channels: readonly ChannelPlan[];
  /** The data connection to the target. */
  readonly data: DataLink;
  /** Paths of listening Unix sockets whose files are temporarily renamed until the migration is decided. */
  readonly sockets?: readonly string[];
  /** Whether the target still fetches memory from this copy after the commit. */
  readonly isPostcopy: boolean;
  /** The memory holders left behind by processes that have already become deputies. */
  readonly memoryHolders?: readonly MemoryHolder[];
  /**
   * The original cgroup of each process, by outer PID (the PID in the agent's namespace). Empty for a guest,
   * whose own cgroup is frozen in place.
   */
  readonly origins: Readonly<Record<number, string>>;
  /** The original cgroup of each partition of the freeze cgroup (see `Partition`). */
  readonly partitionOrigins?: readonly string[];
}

/**
 * The part of a freeze cgroup that holds the processes from one original cgroup. The tree keeps running there for a
 * while, so the kernel, and not the ancestry, must tell where a new child or orphan belongs. The first partition is
 * the freeze cgroup itself, and each further one is a child cgroup.
 */
export interface Partition {
  readonly path: string;
  readonly origin: string;
}

/**
 * The phase of a frozen tree:
 *
 * - `dumping`: the tree is being frozen, dumped and sent. After a failure, the tree resumes here.
 * - `in-doubt`: everything is sent, and the home node decides whether to thaw or to end this copy. If no
 *   decision arrives, this node polls the home node.
 * - `ending`: the decision is being applied. After a commit, original processes become deputies and a guest
 *   is killed. After a failure, the tree returns to `in-doubt`.
 *
 * The tree is then forgotten. If the target still needs memory, `PostcopyServer.takeOver` keeps the memory
 * holders.
 */
export type FrozenPhase = 'dumping' | 'in-doubt' | 'ending';

export interface FrozenTree {
  record: FrozenRecord;
  freezeCgroup: string;
  directory: string;
  /**
   * The sending end of the data connection, closed when the tree is forgotten. Undefined if krg-pages has
   * exited.
   */
  pages: PagesLink | undefined;
  phase: FrozenPhase;
  /** True if an earlier agent froze the tree. That agent's CRIU may still be running, or may have died. */
  isAdopted?: boolean;
  /** The `performance.now()` time at which to query the home node next, while the tree is in doubt. */
  nextQueryMs: number;
  /**
   * A message for the user that explains why the tree is still frozen. Undefined during a normal migration.
   */
  problem: string | undefined;
  /** Whether the freeze must wait for a safe point. False for a checkpoint and for a forced migration. */
  needsSafePoint?: boolean;
  /** Set if the tree was first frozen only to keep the tree from allocating memory (memory-holds.ts). */
  hold?: 'freezing' | 'held' | 'taken-over';
  /** See `RepairedCalls.sleepStartsMs`. Set by each freeze. */
  sleepStartsMs?: ReadonlyMap<number, number>;
  /** The threads' blocked system calls. Set when the dump starts. */
  waits: DumpedWaits | undefined;
  /** The attributes that the deputies of original processes will start with. Set when the dump starts. */
  deputyAttributes?: AttributesByPid;
  /** The worker that was taken for the dump. Stopped with the tree if a failure precedes the dump. */
  criu?: CriuWorker;
  /** Checks that the paths in the images still lead to the tree's files. Set when the dump starts. */
  checkFiles?: ReplacedFileCheck;
  /** Resolves when CRIU has detached from the processes. */
  dumped: Promise<unknown> | undefined;
  /** Settles when the tree's connections and ports have been handed to the home node's network proxy. */
  socketHandover: Promise<void> | undefined;
  /** The number of pre-copy rounds that the images depend on. */
  precopyRounds: number;
  /**
   * The running krg-precopy helper, if any, which copies the rounds or reads the memory mappings before the
   * freeze. Undefined if CRIU's pre-dump copies the rounds.
   */
  precopyTracker: PrecopyHelper | undefined;
}

/** The registry of frozen trees, keyed by root PID and backed by records on disk. */
export class FrozenTrees {
  private readonly trees = new Map<number, FrozenTree>();
  private readonly recordStore: RecordStore<FrozenRecord>;

  constructor(
    private readonly paths: { run: string; state: string },
    private readonly cgroups: Cgroups,
  ) {
    this.recordStore = new RecordStore(join(paths.state, 'frozen'), 'agent');
  }

  /**
   * Registers a tree, and creates its record, image directory and freeze cgroup. Does not freeze anything
   * yet.
   *
   * @throws if a write fails, for example on a full disk
   */
  register(record: FrozenRecord): FrozenTree {
    const tree = this.treeFromRecord(record);
    removePrivateDirectory(tree.directory);
    this.trees.set(record.pid, tree);
    try {
      this.recordStore.write(record.pid, record);
      makePrivateDirectory(tree.directory);
      if (record.isOriginal) this.cgroups.make(freezeCgroupName(record));
      return tree;
    } catch (error) {
      this.forget(tree); // The disk is probably full. Leave no partial state.
      throw error;
    }
  }

  /** Updates a tree's record, first on disk and then in memory. */
  update(tree: FrozenTree, change: Partial<FrozenRecord>): void {
    const record = { ...tree.record, ...change };
    this.recordStore.write(record.pid, record);
    tree.record = record;
  }

  /**
   * Lets a migration continue with a held tree, which stays frozen.
   *
   * @throws if a write fails; the tree is then still held
   */
  takeOver(
    tree: FrozenTree,
    change: Pick<FrozenRecord, 'migrationId' | 'target' | 'data' | 'directory'>,
  ): void {
    const { directory = tree.directory } = change;
    makePrivateDirectory(directory);
    this.update(tree, change);
    if (directory !== tree.directory) removePrivateDirectory(tree.directory);
    tree.directory = directory;
    tree.hold = 'taken-over';
  }

  /** Returns the partitions of an original tree's freeze cgroup. */
  partitionsOf({ record, freezeCgroup }: Pick<FrozenTree, 'record' | 'freezeCgroup'>): Partition[] {
    const origins = record.partitionOrigins ?? [Object.values(record.origins)[0] ?? this.cgroups.path('')];
    return origins.map((origin, index) => ({ origin, path: partitionPath(freezeCgroup, index) }));
  }

  /** Records the original cgroups of further processes, by outer PID, and creates the missing partitions. */
  addOrigins(tree: FrozenTree, added: Readonly<Record<number, string>>): void {
    const { origins, partitionOrigins = [] } = tree.record;
    if (Object.keys(added).length === 0) return;
    this.update(tree, {
      origins: { ...origins, ...added },
      partitionOrigins: [...new Set([...partitionOrigins, ...Object.values(added)])],
    });
    for (const { path } of this.partitionsOf(tree).slice(1)) Cgroups.ensure(path);
  }

  /**
   * Lets the processes run again that were orphaned inside the freeze cgroup. They do not migrate, and would
   * otherwise stay frozen, or be killed with the cgroup. Call only if the tree has no unchecked child.
   *
   * @throws if an original cgroup refuses a process
   */
  releaseOrphans(tree: FrozenTree): void {
    if (!tree.record.isOriginal) return; // a guest's orphans stay in the guest's cgroup
    const members = new Set(tree.record.processes.map(({ outerPid }) => outerPid));
    for (const { path, origin } of this.partitionsOf(tree)) {
      if (Cgroups.pidsIn(path).every((outerPid) => members.has(outerPid))) continue;
      for (const process of Cgroups.membersOf(path))
        if (!members.has(process.outerPid) && !this.cgroups.returnTo(origin, process))
          throw new Error(`process ${process.outerPid} cannot return to its cgroup`);
    }
  }

  /** Loads the trees that the previous agent left frozen, and marks them as in doubt. */
  adopt(): void {
    for (const record of this.recordStore.readAll()) {
      const tree: FrozenTree = {
        ...this.treeFromRecord(record),
        phase: 'in-doubt',
        isAdopted: true,
        nextQueryMs: 0,
      };
      this.trees.set(record.pid, tree);
      if (record.isRelocated === true) this.gatherInRelocatedFreezer(tree);
    }
  }

  /**
   * Returns whether another program has frozen one of the tree's original cgroups, or an ancestor of such a
   * cgroup.
   */
  isFrozenExternally({ record: { origins } }: FrozenTree): boolean {
    return [...new Set(Object.values(origins))].some((path) => this.cgroups.isFrozenOrUnderFrozen(path));
  }

  /**
   * Moves a tree to a freeze cgroup outside its externally frozen parent cgroup, so that ptrace-based tools
   * can work on the tree. The processes still return to their original cgroups afterward.
   *
   * @param onRelocated called after the new freeze cgroup exists, and before the processes move into it
   */
  relocateFreezer(tree: FrozenTree, onRelocated: () => void = () => undefined): void {
    if (tree.record.parentCgroup === undefined || tree.record.isRelocated === true) return;
    // Recorded first, so that the next agent can finish the move after a crash.
    this.update(tree, { isRelocated: true });
    tree.freezeCgroup = this.cgroups.make(freezeCgroupName(tree.record));
    Cgroups.copyFreezeState(tree.freezeCgroup, this.nestedFreezerPath(tree));
    onRelocated();
    this.gatherInRelocatedFreezer(tree);
  }

  private gatherInRelocatedFreezer(tree: FrozenTree): void {
    const nestedFreezer = this.nestedFreezerPath(tree);
    Cgroups.copyFreezeState(this.cgroups.make(freezeCgroupName(tree.record)), nestedFreezer);
    for (const [index, { path }] of [...this.partitionsOf(tree).entries()].reverse()) {
      const nested = partitionPath(nestedFreezer, index);
      Cgroups.ensure(path);
      for (const member of Cgroups.membersOf(nested)) Cgroups.tryAdd(path, member);
      Cgroups.remove(nested);
    }
  }

  private nestedFreezerPath({ record }: FrozenTree): string {
    return this.cgroups.path(freezeCgroupName({ ...record, isRelocated: false }));
  }

  /** Returns the tree's default image directory, under the agent's run directory. */
  imageDirectory({ record: { pid, generation } }: Pick<FrozenTree, 'record'>): string {
    return join(this.paths.run, 'images', `${pid}.${generation}.out`);
  }

  /** Returns the path for a link to the tree's freezer, which the tree's user can follow (freezer-link.ts). */
  freezerLink({ record: { pid } }: Pick<FrozenTree, 'record'>): string {
    return join(this.paths.run, `${pid}.freezer`);
  }

  private treeFromRecord(record: FrozenRecord): FrozenTree {
    const directory = record.directory ?? this.imageDirectory({ record });
    return {
      record,
      freezeCgroup: this.cgroups.path(freezeCgroupName(record)),
      directory,
      pages: undefined,
      phase: 'dumping',
      nextQueryMs: 0,
      problem: undefined,
      waits: undefined,
      dumped: undefined,
      socketHandover: undefined,
      precopyRounds: 0,
      precopyTracker: undefined,
    };
  }

  get(pid: number): FrozenTree | undefined {
    return this.trees.get(pid);
  }

  all(): FrozenTree[] {
    return [...this.trees.values()];
  }

  /** Returns whether `pid` is a frozen original process that has not yet become a deputy. */
  hasOriginal(pid: number): boolean {
    return this.all().some(
      ({ record }) =>
        record.isOriginal &&
        record.processes.some((process) => process.pid === pid && isStillOriginal(process)),
    );
  }

  /**
   * Returns whether a process belongs to a tree that is frozen or about to be frozen. The freeze cgroup then
   * controls whether the process runs.
   */
  containsProcess({ pid, outerPid }: { readonly pid: number; readonly outerPid: number }): boolean {
    return this.all().some(
      ({ record }) => record.pid === pid || record.processes.some((process) => process.outerPid === outerPid),
    );
  }

  /** Returns whether a process is in the freezer cgroup of a tree instead of its usual cgroup. */
  isInFreezer(outerPid: number): boolean {
    const path = this.cgroups.pathOf(outerPid)?.replace(PARTITION_SUFFIX, '');
    return this.all().some((tree) => path === tree.freezeCgroup || path === this.nestedFreezerPath(tree));
  }

  /**
   * Returns the cgroups to which frozen processes will return. These cgroups must not be removed even if they
   * are empty.
   */
  origins(): Set<string> {
    return new Set(this.all().flatMap((tree) => Object.values(tree.record.origins)));
  }

  /**
   * Removes a tree's record, images and data connection. Call when no process of the tree is frozen any more.
   */
  forget(tree: FrozenTree): void {
    if (this.trees.get(tree.record.pid) !== tree) return;
    this.trees.delete(tree.record.pid);
    endDowntime(tree.record.pid);
    tree.criu?.stopIfUnused();
    tree.pages?.end();
    this.recordStore.remove(tree.record.pid);
    removePrivateDirectory(tree.directory);
    if (tree.record.isOriginal)
      for (const { path } of this.partitionsOf(tree).reverse()) Cgroups.remove(path);
  }
}

const PARTITION_SUFFIX = /\/partition-\d+$/;

function partitionPath(freezeCgroup: string, index: number): string {
  return index === 0 ? freezeCgroup : `${freezeCgroup}/partition-${index}`;
}

/** Returns the reference by which root verifies a frozen process, with the process's cluster-wide PID. */
export function refOfFrozen({
  pid,
  outerPid,
  startTicks,
  owner,
}: FrozenProcess): ProcessRef & { readonly pid: number } {
  return { pid, outerPid, startTicks, uid: owner.uid };
}

/** Returns the input for the decision functions in agent/migration/protocol. */
export function toFrozenRef({
  record: { pid, generation, migrationId, isOriginal },
  phase,
}: FrozenTree): FrozenRef {
  return { pid, generation, migrationId, isOriginal, isInDoubt: phase === 'in-doubt' };
}

/** Returns the name of a tree's freeze cgroup, relative to krg's cgroup root. */
export function freezeCgroupName({
  isOriginal,
  pid,
  generation,
  parentCgroup,
  isRelocated,
  freezerSuffix = '',
}: FrozenRecord): string {
  const name = `${pid}.${generation}${freezerSuffix}`;
  if (parentCgroup !== undefined && isRelocated !== true) return `${parentCgroup}/freeze-${name}`;
  return `${isOriginal ? 'freeze' : 'guests'}/${name}`;
}

/**
 * Marks a tree as waiting for the home node's decision. The home node is queried if no decision arrives
 * within `delayMs`.
 */
export function markInDoubt(tree: FrozenTree, delayMs = QUERY_HOME_AFTER_MS): void {
  tree.phase = 'in-doubt';
  tree.nextQueryMs = performance.now() + delayMs;
}

/**
 * Returns whether the target still needs memory from this copy after the commit, as far as this node knows.
 */
export function isMemoryNeeded({ record, pages }: FrozenTree): boolean {
  return record.isPostcopy && pages?.completion === undefined;
}

/** Transfers ownership of the data connection to the caller, which must end the connection. */
export function takePages(tree: FrozenTree): PagesLink | undefined {
  const { pages } = tree;
  tree.pages = undefined;
  return pages;
}

/** Returns whether a frozen original process still exists, and has neither become a deputy nor exited. */
export function isStillOriginal(process: Pick<FrozenProcess, 'outerPid' | 'startTicks'>): boolean {
  const stat = readStat(process.outerPid);
  return stat?.startTicks === process.startTicks && stat.state !== 'Z' && !isDeputy(process.outerPid);
}
