// Units that are frozen here to leave or to be saved, and their durable records: from them the next agent
// thaws what this one left frozen, ends it or makes deputies of it.
import { makePrivateDirectory, removePrivateDirectory } from '../../platform/daemon/private-directory';
import { join } from 'node:path';
import type { FrozenRef } from '../protocol/source-copy';
import { Cgroups } from '../../platform/linux/cgroups';
import type { DataLink } from '../common/data-link';
import type { ChannelPlan } from '../../platform/native/channel';
import type { PrivateResource } from './private-resources';
import type { PrecopyHelper } from '../../platform/criu/precopy-helper';
import type { PagesLink } from '../../platform/native/pages-link';
import { isDeputy, readStat } from '../../platform/linux/proc/proc';
import { RecordStore } from '../../platform/daemon/record-store';
import type { DumpedWaits } from './thread-waits';

const QUERY_HOME_AFTER_MS = 2000; // the coordinator speaks long before, unless something is wrong

export interface FrozenProcess {
  readonly pid: number;
  readonly outerPid: number;
  readonly startTicks: number;
  readonly comm: string;
  readonly args: readonly string[];
  /**
   * Signals pending when CRIU dumped, a number once an instance: they travel in the images, so the deputy
   * must not pass them on again.
   */
  readonly dumpedSignals: readonly number[];
  /** Its body begins stopped: who continues it from then on continues its deputy. */
  readonly wasStopped?: boolean;
  /** Descriptors that its deputy keeps open for their locks. */
  readonly keptFds: readonly number[];
  /** Descriptors of files that it has locked for itself, for writing too: krg-locks keeps those locks. */
  readonly ownLocked?: readonly number[];
  /** What its deputy does without, or speaks for. */
  readonly privateResources: readonly PrivateResource[];
  /** Part of its memory is not in the images. */
  readonly isLazy: boolean;
}

/** A process that keeps the memory of a member that is a deputy already, or the frozen member of a body. */
export interface MemoryHolder {
  readonly pid: number;
  readonly outerPid: number;
  readonly startTicks: number;
}

/**
 * Written before the first process is frozen, again when all are; removed when nothing is frozen any more.
 */
export interface FrozenRecord {
  readonly pid: number;
  readonly comm: string;
  /** Incarnation of the frozen copy. */
  readonly generation: number;
  readonly migrationId: number;
  readonly target: number;
  /** Frozen where it was born: it becomes deputies. Otherwise a body, of which nothing stays. */
  readonly isOriginal: boolean;
  /**
   * Name of the cgroup of the body it was born in, if any, or of the one that somebody has put it into: it is
   * frozen below that, so that this does not look empty.
   */
  readonly parentCgroup?: string;
  /** It was taken out of that one, which somebody had frozen. */
  readonly isRelocated?: boolean;
  /** Where its images go, when that is not below the agent's own: they are a checkpoint. */
  readonly directory?: string;
  readonly processes: readonly FrozenProcess[];
  readonly channels: readonly ChannelPlan[];
  /** The connection to the target. */
  readonly data: DataLink;
  /** Paths of Unix sockets whose files have other names until it is known where it goes on. */
  readonly sockets?: readonly string[];
  /** LMDB databases that are closed to others until it is known where it goes on, as krg-user-files has them. */
  readonly lmdbLocks?: readonly string[];
  /** After the commit memory of it is still needed. */
  readonly isPostcopy: boolean;
  /** Holders that were left behind by members that are deputies already. */
  readonly memoryHolders?: readonly MemoryHolder[];
  /** Cgroup each member came from, by outer PID; empty for a body, whose cgroup is frozen where it is. */
  readonly origins: Readonly<Record<number, string>>;
}

/**
 * - `dumping`: it is frozen, dumped and sent. If that fails it goes on here.
 * - `undecided`: all of it is sent. The home thaws it or has it end; when nobody says anything, it is asked.
 * - `ending`: its move was committed. Originals become deputies, a body is killed. If that fails it is
 *   undecided again.
 *
 * After that it is gone. If the target still needs memory, `PostcopyServer.takeOver` keeps what has it.
 */
export type FrozenPhase = 'dumping' | 'in-doubt' | 'ending';

export interface FrozenTree {
  record: FrozenRecord;
  freezeCgroup: string;
  readonly directory: string;
  /** Each lets go of a file that was made to append; by then a deputy needs it, or nobody. */
  readonly appendReleases: (() => void)[];
  /** The sending side of the data connection, which ends with the unit; undefined when krg-pages is gone. */
  pages: PagesLink | undefined;
  phase: FrozenPhase;
  /** When its home is asked, while it is undecided; on performance.now()'s clock. */
  nextQueryMs: number;
  /** Why it is still frozen, once that is out of the ordinary; a user reads it. */
  problem: string | undefined;
  /** Since CRIU was asked to dump it. */
  waits: DumpedWaits | undefined;
  /** Resolves when CRIU has let go of its processes. */
  dumped: Promise<unknown> | undefined;
  /** Has its home keep its connections and ports for where it goes. */
  socketHandover: Promise<void> | undefined;
  /** On how many rounds of memory that was sent ahead its images build. */
  precopyRounds: number;
  /** What has copied those rounds, if it was not CRIU. */
  precopyTracker: PrecopyHelper | undefined;
}

export class FrozenTrees {
  private readonly trees = new Map<number, FrozenTree>();
  private readonly recordStore: RecordStore<FrozenRecord>;

  constructor(
    private readonly paths: { run: string; state: string },
    private readonly cgroups: Cgroups,
  ) {
    this.recordStore = new RecordStore(join(paths.state, 'frozen'), 'agent');
  }

  /** Begins with a unit; nothing is frozen yet. Throws when the disk refuses. */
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
      this.forget(tree); // nothing of it may stay: the disk is full
      throw error;
    }
  }

  /** Changes what is known of a unit, on disk first. */
  update(tree: FrozenTree, change: Partial<FrozenRecord>): void {
    const record = { ...tree.record, ...change };
    this.recordStore.write(record.pid, record);
    tree.record = record;
  }

  /** The units an earlier agent left frozen. */
  adopt(): void {
    for (const record of this.recordStore.readAll()) {
      const tree: FrozenTree = { ...this.treeFromRecord(record), phase: 'in-doubt', nextQueryMs: 0 };
      this.trees.set(record.pid, tree);
      if (record.isRelocated === true) this.gatherInRelocatedFreezer(tree);
    }
  }

  /** Whether somebody else has frozen what a native unit was taken from, or what is around it. */
  isFrozenExternally({ record: { origins } }: FrozenTree): boolean {
    return [...new Set(Object.values(origins))].some((path) => this.cgroups.isFrozenOrUnderFrozen(path));
  }

  /**
   * Has a unit be frozen outside, where its tracers can work; it goes back to where it came from. `moved` is called
   * when it has another freezer, before it is there.
   */
  relocateFreezer(tree: FrozenTree, onRelocated: () => void = () => undefined): void {
    if (tree.record.parentCgroup === undefined || tree.record.isRelocated === true) return;
    this.update(tree, { isRelocated: true }); // whoever comes after this agent goes on with it
    tree.freezeCgroup = this.cgroups.make(freezeCgroupName(tree.record));
    Cgroups.copyFreezeState(tree.freezeCgroup, this.nestedFreezerPath(tree));
    onRelocated();
    this.gatherInRelocatedFreezer(tree);
  }

  private gatherInRelocatedFreezer(tree: FrozenTree): void {
    const parentCgroup = this.nestedFreezerPath(tree);
    Cgroups.copyFreezeState(this.cgroups.make(freezeCgroupName(tree.record)), parentCgroup);
    for (const outerPid of Cgroups.pidsIn(parentCgroup)) Cgroups.tryAdd(tree.freezeCgroup, outerPid);
    Cgroups.remove(parentCgroup);
  }

  private nestedFreezerPath({ record }: FrozenTree): string {
    return this.cgroups.path(freezeCgroupName({ ...record, isRelocated: false }));
  }

  /** A name below the agent's own directory that is the unit's alone. */
  imageDirectory({ record: { pid, generation } }: Pick<FrozenTree, 'record'>): string {
    return join(this.paths.run, 'images', `${pid}.${generation}.out`);
  }

  private treeFromRecord(record: FrozenRecord): FrozenTree {
    const directory = record.directory ?? this.imageDirectory({ record });
    return {
      record,
      freezeCgroup: this.cgroups.path(freezeCgroupName(record)),
      directory,
      appendReleases: [],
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

  /** Whether a process of this PID is still the frozen original of a member, and no deputy yet. */
  hasOriginal(pid: number): boolean {
    return this.all().some(
      ({ record }) =>
        record.isOriginal &&
        record.processes.some((process) => process.pid === pid && isStillOriginal(process)),
    );
  }

  /**
   * Whether a process belongs to a unit that is about to be frozen, or is: its cgroup decides whether it
   * runs.
   */
  containsProcess({ pid, outerPid }: { readonly pid: number; readonly outerPid: number }): boolean {
    return this.all().some(
      ({ record }) => record.pid === pid || record.processes.some((process) => process.outerPid === outerPid),
    );
  }

  /** Cgroups that members come back to: they must not be removed as empty. */
  origins(): Set<string> {
    return new Set(this.all().flatMap((tree) => Object.values(tree.record.origins)));
  }

  /** Nothing of it is frozen any more. */
  forget(tree: FrozenTree): void {
    if (this.trees.get(tree.record.pid) !== tree) return;
    this.trees.delete(tree.record.pid);
    for (const release of tree.appendReleases) release();
    tree.pages?.end();
    this.recordStore.remove(tree.record.pid);
    removePrivateDirectory(tree.directory);
    if (tree.record.isOriginal) Cgroups.remove(tree.freezeCgroup);
  }
}

/** What the decisions about it need to know. */
export function toFrozenRef({
  record: { pid, generation, migrationId, isOriginal },
  phase,
}: FrozenTree): FrozenRef {
  return { pid, generation, migrationId, isOriginal, isInDoubt: phase === 'in-doubt' };
}

/** Name of the cgroup that is frozen. */
export function freezeCgroupName({
  isOriginal,
  pid,
  generation,
  parentCgroup,
  isRelocated,
}: Pick<FrozenRecord, 'isOriginal' | 'pid' | 'generation' | 'parentCgroup' | 'isRelocated'>): string {
  if (parentCgroup !== undefined && isRelocated !== true)
    return `${parentCgroup}/freeze-${pid}.${generation}`;
  return `${isOriginal ? 'freeze' : 'guests'}/${pid}.${generation}`;
}

/** From now on the home decides; when it says nothing for `delayMs` it is asked. */
export function markInDoubt(tree: FrozenTree, delayMs = QUERY_HOME_AFTER_MS): void {
  tree.phase = 'in-doubt';
  tree.nextQueryMs = performance.now() + delayMs;
}

/** Whether the target needs memory of it after the commit, as far as is known here. */
export function isMemoryNeeded({ record, pages }: FrozenTree): boolean {
  return record.isPostcopy && pages?.completion === undefined;
}

/** Hands the data connection over: whoever takes it ends it. */
export function takePages(tree: FrozenTree): PagesLink | undefined {
  const { pages } = tree;
  tree.pages = undefined;
  return pages;
}

/** Whether the frozen original of a member is still there: neither a deputy already nor ended meanwhile. */
export function isStillOriginal(process: Pick<FrozenProcess, 'outerPid' | 'startTicks'>): boolean {
  const stat = readStat(process.outerPid);
  return stat?.startTicks === process.startTicks && stat.state !== 'Z' && !isDeputy(process.outerPid);
}
