// The agent's cached table of all processes on this node. Classifies each process and maps it to its
// cluster-wide PID. The agent refreshes the table frequently, so unchanging facts are read only once, and
// idle processes are not reread.
import { isDeepStrictEqual } from 'node:util';
import { readProcLinks, unlessStalled } from './proc/exec-locked-entries';
import { findOutdatedChildren } from './ancestry';
import type { RefreshLimit } from './refresh-limit';
import { isClusterPid, localPid } from '../../../proto/pid';
import { NumberSet } from '../../../proto/number-set';
import {
  attempt,
  listPids,
  PF_EXITING,
  readProcLink,
  readStat,
  readStatus,
  type ProcStat,
} from './proc/proc';
import { SchedstatReader } from './proc/schedstat';
import { readLastPid } from './proc/machine';

/**
 * The role of a process:
 * - `local`: an ordinary process that started on this node.
 * - `guest`: a process in the guest PID namespace, where migrated processes run.
 * - `deputy`: the relay that replaces a process which has migrated away.
 * - `krg`: one of krg's own helpers, a CRIU process that krg started, or a post-copy memory holder.
 * - `task`: a Node.js child of the agent that runs a task (a JavaScript program that migrates without CRIU).
 *   The cluster instead shows the krgrun process that represents the task on its home node.
 */
export type ProcessKind = 'local' | 'guest' | 'deputy' | 'krg' | 'task';

/**
 * A process on this node. `pid` is the cluster-wide PID, and `outerPid` is the PID in the agent's namespace.
 */
export interface NodeProcess {
  readonly pid: number;
  readonly outerPid: number;
  readonly parentOuterPid: number;
  readonly kind: ProcessKind;
  readonly uid: number;
  readonly stat: ProcStat;
  /** The text of /proc/PID/schedstat, read just before `stat`. */
  readonly schedstat: string;
}

interface ProcessFacts {
  readonly startTicks: number;
  /** When the process was first seen under its current name, from performance.now(). */
  readonly sinceMs: number;
  readonly pid: number;
  readonly uid: number;
  readonly inGuest: boolean;
  comm: string;
  kind: ProcessKind;
}

// Matches krg's helper programs. Excludes krg-command and krg-proc-view, which users run under names such as
// migrate and krgps.
/** The name of the process that has the PID of guests' parent (native/guests/stand-in/main.c). */
export const STAND_IN_COMM = 'krg-stand-in';
const KRG_PROGRAM_PATTERN = /\/(krg-(?!command|proc-view)[a-z-]+)( \(deleted\))?$/;

/**
 * The location of krg's programs inside a sandbox, where a guest sees its home node's files. Only root can
 * mount this directory (native/sandbox/homefs).
 */
export const SANDBOX_PROGRAM_DIRECTORY = '/run/krg-programs';

// Each of these helpers stands in for its child, a user's program, and so counts as a process of the user.
const USER_OWNED_HELPERS: ReadonlySet<string> = new Set(['krg-restart', 'krg-parent']);

const CRIU = /\/criu( \(deleted\))?$/;

// The cached facts of a new process are not trusted for this long. A process that starts as root and switches
// to another user does so early, often without changing its name.
const RECHECK_PERIOD_MS = 5000;
const MAX_HELPER_DEPTH = 16;
const MAX_ANCESTRY_READS = 32;
const PROCESSES_PER_TURN = 1000;
const MAX_SKIPPED_LISTINGS = 5; // /proc is listed at least once in this many refreshes

// The name of a remotely launched process that is paused before its execve (native/guests/shim/launch.c). Such a
// process already counts as a guest.
export const PAUSED_LAUNCH_COMM = 'krg-launching';
/** The name of a krgrun process that waits in the queue (native/commands/krgrun/queue.c). */
export const QUEUED_COMM = 'krgrun-queued';
/**
 * The name of a deputy's helper that detects signals to the process group (native/guests/deputy/group-sentinel.c).
 */
export const SENTINEL_COMM = 'krg-sentinel';
const DEPUTY_HELPER_COMMS: ReadonlySet<string> = new Set([SENTINEL_COMM, 'krg-locks']); // native/guests/deputy/locks.c
// The agent and these helpers run between most refreshes, but only their existence matters, so they are not reread.
// A helper does not qualify if its UID matters, or if it forks children that execute other programs.
const PERMANENT_HELPER_COMMS: ReadonlySet<string> = new Set([
  'krg-init',
  'krg-proc-reader',
  'krg-pages-root',
]);

/** A snapshot of the node's processes, which `refresh` and `refreshChanged` update. Parent links form no cycle. */
export class ProcessTable {
  private readonly factsByPid = new Map<number, ProcessFacts>();
  private readonly processes = new Map<number, NodeProcess>();
  private children: ReadonlyMap<number, NodeProcess[]> | undefined;
  /** The outer PIDs for each cluster-wide PID. Built on demand, and may name processes that have ended. */
  private outerPidsByPid: Map<number, number[]> | undefined;
  /** Since the last repair of the parent links: the PIDs whose process has exited, and those that were read. */
  private readonly endedPids = new Set<number>();
  private readonly rereadPids = new Set<number>();
  /** The results of `distanceToHelper` in the current refresh. */
  private readonly helperDistances = new Map<number, number>();
  private readonly ownNamespace = readProcLink(process.pid, 'ns/pid');
  private guestNamespace: string | undefined;
  private readonly schedstats = new SchedstatReader();
  private listed: readonly number[] = [];
  private lastPid: number | undefined;
  private skippedListings = 0;
  private sampleCount = 0;
  private memoryHolders: ReadonlySet<number> = new Set();
  /** Returns whether a home record of this node lists the PID. The agent sets this function. */
  hasMigrated: (pid: number) => boolean = () => false;
  /** The agent sets the limit after its recovery, which must see all processes. */
  refreshLimit: Pick<RefreshLimit, 'run' | 'runEventually' | 'reset'> = {
    run: (refresh) => refresh(),
    runEventually: (refresh) => Promise.resolve(refresh()),
    reset: () => undefined,
  };

  /**
   * `nativeDirectory` contains krg's helper programs. A program with the same name elsewhere counts as a
   * user's program. `node` is the ID of this node.
   */
  constructor(
    private readonly nativeDirectory: string,
    private readonly node: number,
  ) {}

  /** Returns a table with the entries of another table, for a worker thread. Do not refresh the result. */
  static snapshotOf(entries: Iterable<NodeProcess>): ProcessTable {
    const table = new ProcessTable('', 0);
    for (const entry of entries) table.processes.set(entry.outerPid, entry);
    return table;
  }

  /** Sets the PID namespace in which guests run, as the link target of /proc/PID/ns/pid. */
  setGuestNamespace(namespace: string): void {
    this.guestNamespace = namespace;
    this.factsByPid.clear();
  }

  /**
   * Sets the frozen processes that only keep the memory of a migrated tree available during post-copy. These
   * processes get the kind 'krg', which hides them from users.
   */
  setMemoryHolders(outerPids: ReadonlySet<number>): void {
    // A holder never runs, so its entry must be dropped to force a reread.
    for (const outerPid of outerPids) if (!this.memoryHolders.has(outerPid)) this.processes.delete(outerPid);
    this.memoryHolders = outerPids;
  }

  /**
   * Rereads all processes, at about 20 µs each. Facts that cannot change for a given PID and start time stay
   * cached, and so does a job that has kept sleeping in the queue, because thousands of jobs may wait. An idle
   * process whose fields are all unchanged keeps the identical object, as in `refreshChanged`.
   */
  refresh(): void {
    this.refreshLimit.run(() => {
      this.list();
      this.read((old) => isWaitingJob(old) && this.hasNotRun(old));
    });
  }

  /**
   * Skips the processes that provably have not run since the last refresh. Such an idle process costs about
   * 3 µs and keeps the identical `NodeProcess` object, so callers can cache data by object identity.
   *
   * An idle entry is correct in every field that only the process itself can change, and in its parent. The
   * priority, the terminal's foreground group and the resident size can be stale, because other processes or
   * the kernel change them. Use `refresh` before displaying those fields.
   *
   * Among thousands of processes, the jobs that sleep in the queue take turns, which `refreshForSample` advances.
   * Any process can take the name of such a job, and then have a stale entry for some seconds.
   *
   * In an overloaded turn of the event loop, this method and `refresh` keep the turn's latest result (refresh-limit.ts).
   */
  refreshChanged(): void {
    const turns = Math.ceil(this.processes.size / PROCESSES_PER_TURN);
    const turn = this.sampleCount % turns;
    this.refreshLimit.run(() => {
      this.listIfChanged();
      this.read((old) => (isWaitingJob(old) && old.outerPid % turns !== turn) || this.hasNotRun(old));
    });
  }

  /** Refreshes as `refreshChanged` does, for the periodic load sample. */
  refreshForSample(): void {
    this.sampleCount++;
    this.refreshChanged();
  }

  /**
   * Refreshes as `refreshChanged` does, but always runs, lists /proc again, and checks every process. Use after a
   * freeze: fork(2) assigns a PID before the child appears in /proc, so an earlier listing can lack a child
   * although no PID is new. Waits for a later turn if the current turn is overloaded, because hundreds of freezes
   * can end at once.
   */
  refreshAfterFreeze(): Promise<void> {
    return this.refreshLimit.runEventually(() => this.listAndReadChanged());
  }

  private listAndReadChanged(): void {
    this.list();
    this.read((old) => this.hasNotRun(old));
  }

  /** Rereads only one process and its ancestors, so that the cost does not grow with the number of processes. */
  refreshAncestry(outerPid: number): void {
    this.helperDistances.clear();
    let next: number | undefined = outerPid;
    for (let count = 0; next !== undefined && next !== 0 && count < MAX_ANCESTRY_READS; count++)
      next = this.readOne(next)?.parentOuterPid;
    if (next !== 0) this.listAndReadChanged();
  }

  private hasNotRun(old: NodeProcess): boolean {
    return isPermanentKrgProcess(old)
      ? this.schedstats.stillExists(old.outerPid)
      : hasReliableSchedstat(old) && old.schedstat === this.schedstats.read(old.outerPid);
  }

  private list(): void {
    // Read before the listing, so that the next refresh notices a process that is forked in between.
    this.lastPid = attempt(readLastPid);
    this.skippedListings = 0;
    this.listed = listPids();
  }

  // Keeps the previous listing if the kernel has assigned no new PID. The reuse is bounded, because CRIU can
  // create processes with chosen PIDs without changing ns_last_pid.
  private listIfChanged(): void {
    const isQuiet =
      this.lastPid !== undefined &&
      this.lastPid === attempt(readLastPid) &&
      ++this.skippedListings < MAX_SKIPPED_LISTINGS;
    if (!isQuiet) this.list();
  }

  // Updates the entries in place, so that the sleeping majority causes no garbage.
  private read(isUnchanged: (old: NodeProcess) => boolean): void {
    this.helperDistances.clear();
    let listedCount = 0;
    for (const outerPid of this.listed) {
      const old = this.processes.get(outerPid);
      const isCurrent = old !== undefined && this.factsByPid.has(outerPid) && isUnchanged(old);
      if (isCurrent || this.readOne(outerPid) !== undefined) listedCount++;
    }
    if (listedCount < Math.max(this.processes.size, this.factsByPid.size)) this.removeUnlisted();
    this.repairParentLinks();
  }

  private removeUnlisted(): void {
    const listed = new Set(this.listed);
    // To force a reread, an entry or its facts may have been dropped without the other.
    for (const outerPids of [this.processes.keys(), this.factsByPid.keys()])
      for (const outerPid of outerPids) if (!listed.has(outerPid)) this.remove(outerPid);
  }

  // A child is reparented without running when its parent exits.
  private repairParentLinks(): void {
    if (this.endedPids.size > 0)
      for (const { outerPid, parentOuterPid } of this.processes.values())
        if (this.endedPids.has(parentOuterPid)) this.readOne(outerPid);
    // The empty schedstat makes the next refresh read the true parent.
    for (const process of findOutdatedChildren(this.rereadPids, this.processes))
      this.processes.set(process.outerPid, { ...process, parentOuterPid: 0, schedstat: '' });
    this.endedPids.clear();
    this.rereadPids.clear();
  }

  private remove(outerPid: number): void {
    this.children = undefined;
    this.factsByPid.delete(outerPid);
    this.processes.delete(outerPid);
    this.schedstats.close(outerPid);
    this.endedPids.add(outerPid);
  }

  private readOne(outerPid: number): NodeProcess | undefined {
    const schedstat = this.schedstats.read(outerPid) ?? '';
    const stat = readStat(outerPid);
    const facts = stat && this.factsOf(outerPid, stat);
    if (stat === undefined || facts === undefined) return void this.remove(outerPid);
    const old = this.processes.get(outerPid);
    const { startTicks } = old?.stat ?? stat;
    if (stat.state === 'Z' || stat.startTicks !== startTicks) this.endedPids.add(outerPid);
    const kind = this.memoryHolders.has(outerPid) ? 'krg' : facts.kind;
    const current = {
      pid: facts.pid,
      outerPid,
      parentOuterPid: stat.ppid,
      kind,
      uid: facts.uid,
      stat,
      schedstat,
    };
    const entry = this.factsByPid.has(outerPid) ? keepIfIdle(old, current) : current;
    this.children = undefined;
    this.factsByPid.set(outerPid, facts);
    this.outerPidsByPid = undefined;
    this.processes.set(outerPid, entry);
    this.rereadPids.add(outerPid);
    return entry;
  }

  private cachedFactsOf(outerPid: number, { startTicks }: ProcStat): ProcessFacts | undefined {
    const facts = this.factsByPid.get(outerPid);
    return facts?.startTicks === startTicks ? facts : undefined;
  }

  private factsOf(outerPid: number, stat: ProcStat): ProcessFacts | undefined {
    const [old, nowMs] = [this.cachedFactsOf(outerPid, stat), performance.now()];
    const hasSameName = old !== undefined && old.comm === stat.comm;
    const sinceMs = hasSameName && old.kind !== 'deputy' ? old.sinceMs : nowMs;
    if (nowMs - sinceMs > RECHECK_PERIOD_MS) return old;
    const status = readStatus(outerPid);
    if (status === undefined) return undefined;
    const identity = unlessStalled(() => this.identify(outerPid, stat));
    // A stalled guest must not pass for a local process.
    if (identity === undefined) return old;
    const { inGuest, kind } = identity;
    const pid = inGuest ? (status.nsPids[1] ?? outerPid) : localPid(this.node, outerPid);
    return {
      startTicks: stat.startTicks,
      sinceMs,
      pid,
      uid: status.uid,
      inGuest,
      comm: stat.comm,
      kind,
    };
  }

  private identify(outerPid: number, stat: ProcStat): Pick<ProcessFacts, 'inGuest' | 'kind'> {
    const [namespace, exe = ''] = readProcLinks(outerPid, ['ns/pid', 'exe']);
    const inGuest = this.guestNamespace !== undefined && namespace === this.guestNamespace;
    const kind = this.classify(exe, inGuest, stat);
    // In a PID namespace of their own, a user could give a false deputy the group ID of another user's guests.
    const isForeign = !inGuest && namespace !== undefined && namespace !== this.ownNamespace;
    return { inGuest, kind: kind === 'deputy' && isForeign ? 'local' : kind };
  }

  // Classifies by the executable, not by the arguments, because reading cmdline blocks while the process's
  // memory is locked.
  private classify(exe: string, inGuest: boolean, { comm, ppid }: ProcStat): ProcessKind {
    if (inGuest && comm === PAUSED_LAUNCH_COMM) return 'guest';
    const program = this.krgProgramOf(exe);
    if (program !== undefined && !USER_OWNED_HELPERS.has(program)) return classifyKrgProgram(program, comm);
    if (CRIU.test(exe) && this.distanceToHelper(ppid) <= MAX_HELPER_DEPTH) return 'krg';
    if (ppid === process.pid && exe === process.execPath) return 'task';
    return inGuest ? 'guest' : 'local';
  }

  private krgProgramOf(exe: string): string | undefined {
    const isKrgProgram = [this.nativeDirectory, SANDBOX_PROGRAM_DIRECTORY].some((directory) =>
      exe.startsWith(`${directory}/`),
    );
    return isKrgProgram ? KRG_PROGRAM_PATTERN.exec(exe)?.[1] : undefined;
  }

  // Returns 0 for a krg helper, the number of generations for a CRIU process that descends from a helper, and
  // otherwise Infinity. CRIU forks copies of itself, hence the recursion. A user can build an endless chain of
  // processes named criu, and give the chain thousands of children, so the depth is limited and results are cached.
  private distanceToHelper(outerPid: number, maxDepth = MAX_HELPER_DEPTH): number {
    const cached = this.helperDistances.get(outerPid);
    if (cached !== undefined) return cached;
    const exe = readProcLink(outerPid, 'exe') ?? '';
    let distance = Infinity;
    if (this.krgProgramOf(exe) !== undefined) distance = 0;
    else if (maxDepth > 0 && CRIU.test(exe))
      distance = 1 + this.distanceToHelper(readStat(outerPid)?.ppid ?? 0, maxDepth - 1);
    this.helperDistances.set(outerPid, distance);
    return distance;
  }

  /**
   * Drops the cached facts of a process. Call when a process has become a deputy, because its PID, name and
   * start time stay the same.
   */
  invalidate(outerPid: number): void {
    this.factsByPid.delete(outerPid); // also forces a reread of the process's entry
    this.refreshLimit.reset();
  }

  /**
   * Returns the current schedstat text of a process, which changes whenever the main thread is scheduled.
   * Returns undefined if the process has exited.
   */
  schedstatOf(outerPid: number): string | undefined {
    return this.schedstats.read(outerPid);
  }

  all(): NodeProcess[] {
    return [...this.processes.values()];
  }

  byOuterPid(outerPid: number): NodeProcess | undefined {
    return this.processes.get(outerPid);
  }

  /**
   * Finds the local process or guest with the given cluster-wide PID. A user can give a guest the PID of any
   * local process, so the local process takes precedence for a PID that this node has assigned outside the guest
   * namespace. The exception is a guest that has returned home before its frozen original has become a deputy.
   */
  byPid(pid: number): NodeProcess | undefined {
    this.outerPidsByPid ??= indexByPid(this.processes.values());
    const found = (this.outerPidsByPid.get(pid) ?? []).flatMap(
      (outerPid) => this.processes.get(outerPid) ?? [],
    );
    const [guest, local] = ['guest', 'local'].map((kind) => found.find((process) => process.kind === kind));
    if (guest === undefined || local === undefined) return guest ?? local;
    return isClusterPid(pid) && !(guest.uid === local.uid && this.hasMigrated(pid)) ? local : guest;
  }

  /** Returns the PIDs of all processes in the guest namespace, including zombies and deputies. */
  takenGuestPids(): NumberSet {
    return new NumberSet(
      [...this.factsByPid.values()].filter(({ inGuest }) => inGuest).map(({ pid }) => pid),
    );
  }

  /**
   * Returns a process and its descendants of the same kind, with parents before children. Zombies are
   * omitted, because CRIU handles them.
   *
   * The root's entry is replaced with the latest entry, because a caller may hold `root` for a whole pre-copy. A
   * root that has since ended, or changed its user or kind, keeps the caller's entry.
   */
  treeOf(root: NodeProcess): NodeProcess[] {
    const latest = this.processes.get(root.outerPid);
    const tree = [latest !== undefined && isSameLiveProcess(root, latest) ? latest : root];
    for (const member of tree)
      tree.push(
        ...this.childrenOf(member.outerPid).filter(
          (process) => process.kind === root.kind && process.stat.state !== 'Z',
        ),
      );
    return tree;
  }

  /** Returns the children of a process, including zombies. */
  childrenOf(outerPid: number): readonly NodeProcess[] {
    this.children ??= byParent(this.processes.values());
    return this.children.get(outerPid) ?? [];
  }

  /**
   * Returns the deputies whose parents are in `tree`. They represent children that have migrated to other
   * nodes.
   */
  deputiesBelow(tree: readonly NodeProcess[]): NodeProcess[] {
    const outerPids = new Set(tree.map((member) => member.outerPid));
    return this.all().filter((process) => process.kind === 'deputy' && outerPids.has(process.parentOuterPid));
  }
}

function classifyKrgProgram(program: string, comm: string): ProcessKind {
  return program === 'krg-deputy' && !DEPUTY_HELPER_COMMS.has(comm) ? 'deputy' : 'krg';
}

function byParent(processes: Iterable<NodeProcess>): Map<number, NodeProcess[]> {
  const children = new Map<number, NodeProcess[]>();
  for (const process of processes) {
    const siblings = children.get(process.parentOuterPid);
    if (siblings === undefined) children.set(process.parentOuterPid, [process]);
    else siblings.push(process);
  }
  return children;
}

// Whether an unchanged schedstat proves that the process has not run. The file covers only the main thread. A
// running thread may have done anything, because its counters can lag until the next tick. A sleeping thread
// must first be scheduled, which is counted immediately.
function hasReliableSchedstat({ stat, schedstat }: NodeProcess): boolean {
  return stat.threads === 1 && stat.state !== 'R' && stat.state !== 'Z' && schedstat !== '';
}

function isSameLiveProcess(old: NodeProcess, { kind, uid, stat }: NodeProcess): boolean {
  const isSame = stat.startTicks === old.stat.startTicks && kind === old.kind && uid === old.uid;
  return isSame && (stat.flags & PF_EXITING) === 0;
}

// Returns the old entry if the process has provably not run, and no other process has changed a field.
function keepIfIdle(old: NodeProcess | undefined, current: NodeProcess): NodeProcess {
  const isIdle = old?.schedstat === current.schedstat && hasReliableSchedstat(old);
  return isIdle && isDeepStrictEqual(old, current) ? old : current;
}

function isPermanentKrgProcess({ outerPid, kind, stat }: NodeProcess): boolean {
  return outerPid === process.pid || (kind === 'krg' && PERMANENT_HELPER_COMMS.has(stat.comm));
}

/** Whether a process is a krgrun that sleeps in the queue, or claims to be. */
export function isWaitingJob({ kind, stat }: NodeProcess): boolean {
  return stat.comm === QUEUED_COMM && stat.state === 'S' && kind === 'local';
}

/** Whether a process belongs to homefs. A file server holds one descriptor for each file that its sandbox knows. */
export function isHomefs({ kind, stat }: NodeProcess): boolean {
  return kind === 'krg' && stat.comm === 'krg-homefs';
}

/** Whether a process is internal to krg and is omitted from process listings. */
export function isHidden({ kind }: Pick<NodeProcess, 'kind'>): boolean {
  return kind === 'krg' || kind === 'task';
}

/**
 * Whether the PID lies in a node's PID range and thus identifies the home node. Only such a process can
 * migrate.
 */
export function hasHome(process: NodeProcess): boolean {
  return isClusterPid(process.pid);
}

function indexByPid(processes: Iterable<NodeProcess>): Map<number, number[]> {
  const index = new Map<number, number[]>();
  for (const { pid, outerPid } of processes) {
    const outerPids = index.get(pid) ?? [];
    outerPids.push(outerPid);
    index.set(pid, outerPids);
  }
  return index;
}
