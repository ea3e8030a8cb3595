// The node's processes under their cluster PIDs: which are native, which live in the guest namespace, which
// are krg's own. What cannot change of one is read once.
import { isClusterPid, localPid } from '../../../proto/pid';
import { attempt, listPids, readProcLink, readStat, readStatus, type ProcStat } from './proc/proc';
import { SchedstatReader } from './proc/schedstat';
import { readLastPid } from './proc/machine';

/** `task`: a task computes in it; the cluster sees the krgrun that stands for that at home. */
export type ProcessKind = 'local' | 'guest' | 'deputy' | 'krg' | 'task';

/**
 * A process of this node. `hostPid` is its PID in the agent's namespace, `pid` the one it has in the cluster.
 */
export interface NodeProcess {
  readonly pid: number;
  readonly outerPid: number;
  readonly parentOuterPid: number;
  readonly kind: ProcessKind;
  readonly uid: number;
  readonly stat: ProcStat;
  /** What the scheduler had counted for its first thread just before `stat` was read (schedstat). */
  readonly schedstat: string;
}

interface ProcessFacts {
  readonly startTicks: number;
  /** On performance.now()'s clock. */
  readonly sinceMs: number;
  readonly pid: number;
  readonly uid: number;
  readonly inGuest: boolean;
  comm: string;
  kind: ProcessKind;
}

// All but the two that people call by other names, such as migrate and krgps.
const KRG_PROGRAM_PATTERN = /\/(krg-(?!command|proc-view)[a-z-]+)( \(deleted\))?$/;

/** Where the same programs are for who has his home's files, which root alone can mount there (native/homefs). */
export const SANDBOX_PROGRAM_DIRECTORY = '/run/krg-programs';

// They stand for a program that is their child, and belong to it.
const USER_OWNED_HELPERS: ReadonlySet<string> = new Set(['krg-restart', 'krg-parent']);

const CRIU = /\/criu( \(deleted\))?$/;

// who begins as root and becomes another user does so soon, often under the same name
const RECHECK_PERIOD_MS = 5000;
const MAX_HELPER_DEPTH = 16;
const MAX_SKIPPED_LISTINGS = 5; // looks without a listing

// what a program is called that is held before it begins (native/shim/launch.c): already a body
const PAUSED_LAUNCH_COMM = 'krg-launching';
/** What a deputy's second process is called (native/deputy/group-sentinel.c). */
export const SENTINEL_COMM = 'krg-sentinel';
const DEPUTY_HELPER_COMMS: ReadonlySet<string> = new Set([SENTINEL_COMM, 'krg-locks']); // native/deputy/locks.c

export class ProcessTable {
  private factsByPid = new Map<number, ProcessFacts>();
  private processes = new Map<number, NodeProcess>();
  private children: ReadonlyMap<number, NodeProcess[]> | undefined;
  private guestNamespace: string | undefined;
  private readonly schedstats = new SchedstatReader();
  private listed: readonly number[] = [];
  private lastPid: number | undefined;
  private skippedListings = 0;
  private memoryHolders: ReadonlySet<number> = new Set();

  /** `nativeDirectory`: krg's own programs; what is called like them elsewhere is a user's. `node`: this one. */
  constructor(
    private readonly nativeDirectory: string,
    private readonly node: number,
  ) {}

  /** Tells the table which PID namespace the bodies live in (link text of ns/pid). */
  setGuestNamespace(namespace: string): void {
    this.guestNamespace = namespace;
    this.factsByPid.clear();
  }

  /**
   * Processes that only keep memory for a unit that runs elsewhere, by their PIDs here: nobody's business
   * from now on.
   */
  setMemoryHolders(outerPids: ReadonlySet<number>): void {
    // it will not run, so it would not be read anew
    for (const outerPid of outerPids) if (!this.memoryHolders.has(outerPid)) this.processes.delete(outerPid);
    this.memoryHolders = outerPids;
  }

  /**
   * Reads all processes anew. About 20 us a process; what cannot change for a (PID, start time) is
   * remembered.
   */
  refresh(): void {
    this.read(this.list(), () => false);
  }

  /**
   * The same at about 3 us for a process that has not run since it was read last, which stays the very same
   * object, so that what was read of it can be kept with it. Of such a process everything stands that it
   * would have to run for, and its parent while that is there. Others can change its priority and which group
   * is in the foreground of its terminal, the kernel what is resident of it: who shows those reads all anew.
   */
  refreshChanged(): void {
    const listed = this.listIfChanged();
    if (!this.matchesListing(listed) || !this.rereadActive()) this.read(listed, (old) => this.hasNotRun(old));
  }

  private hasNotRun(old: NodeProcess): boolean {
    return isPermanentKrgProcess(old)
      ? this.schedstats.read(old.outerPid) !== undefined
      : hasReliableSchedstat(old) && old.schedstat === this.schedstats.read(old.outerPid);
  }

  private matchesListing(listed: readonly number[]): boolean {
    const { factsByPid, processes } = this;
    if (factsByPid.size !== listed.length || processes.size !== listed.length) return false;
    return listed === this.listed || listed.every((outerPid) => factsByPid.has(outerPid));
  }

  // Most have slept, and stay where they are in the table. False: one has ended or was given another parent, and
  // who is below it has to be looked at as well.
  private rereadActive(): boolean {
    for (const old of this.processes.values()) {
      if (this.hasNotRun(old)) continue;
      const now = this.readOne(old.outerPid, this.factsByPid.get(old.outerPid));
      this.children = undefined;
      if (now !== undefined && isSameProcess(old, now)) continue;
      this.processes.set(old.outerPid, old);
      return false;
    }
    return true;
  }

  private list(): readonly number[] {
    this.lastPid = attempt(readLastPid); // before the listing: who is born meanwhile is seen by the next
    this.skippedListings = 0;
    return listPids();
  }

  // No number was given away, so nobody was born. CRIU can have numbers given without the kernel's counting,
  // hence the bound.
  private listIfChanged(): readonly number[] {
    const isQuiet =
      this.lastPid !== undefined &&
      this.lastPid === attempt(readLastPid) &&
      ++this.skippedListings < MAX_SKIPPED_LISTINGS;
    return isQuiet ? this.listed : this.list();
  }

  private read(listed: readonly number[], isUnchanged: (old: NodeProcess) => boolean): void {
    const before = { factsByPid: this.factsByPid, processes: this.processes };
    const pids = new Set(listed);
    this.factsByPid = new Map();
    this.processes = new Map();
    this.children = undefined;
    // Parents first: a child is given another when its own has ended.
    const visit = (outerPid: number): NodeProcess | undefined => {
      if (!pids.delete(outerPid)) return this.processes.get(outerPid);
      const old = before.processes.get(outerPid);
      const parent = old === undefined || old.parentOuterPid === 0 ? undefined : visit(old.parentOuterPid);
      const facts = before.factsByPid.get(outerPid);
      if (
        old === undefined ||
        facts === undefined ||
        !isUnchanged(old) ||
        (old.parentOuterPid !== 0 && !isStillAlive(before.processes.get(old.parentOuterPid), parent))
      )
        return this.readOne(outerPid, facts);
      return this.store(old, facts);
    };
    for (const outerPid of [...pids]) visit(outerPid);
    this.schedstats.closeAllExcept(this.factsByPid);
    this.listed = [...this.factsByPid.keys()];
  }

  private store(process: NodeProcess, facts: ProcessFacts): NodeProcess {
    this.factsByPid.set(process.outerPid, facts);
    this.processes.set(process.outerPid, process);
    return process;
  }

  private readOne(outerPid: number, old: ProcessFacts | undefined): NodeProcess | undefined {
    const schedstat = this.schedstats.read(outerPid) ?? '';
    const stat = readStat(outerPid);
    const facts = stat === undefined ? undefined : this.factsOf(outerPid, stat, old);
    if (stat === undefined || facts === undefined) return undefined;
    return this.store(
      {
        pid: facts.pid,
        outerPid,
        parentOuterPid: stat.ppid,
        kind: this.memoryHolders.has(outerPid) ? 'krg' : facts.kind,
        uid: facts.uid,
        stat,
        schedstat,
      },
      facts,
    );
  }

  private factsOf(outerPid: number, stat: ProcStat, old: ProcessFacts | undefined): ProcessFacts | undefined {
    const nowMs = performance.now();
    const isSame = old?.startTicks === stat.startTicks && old.comm === stat.comm && old.kind !== 'deputy';
    if (isSame && nowMs - old.sinceMs > RECHECK_PERIOD_MS) return old;
    const status = readStatus(outerPid);
    if (status === undefined) return undefined;
    const inGuest =
      this.guestNamespace !== undefined && readProcLink(outerPid, 'ns/pid') === this.guestNamespace;
    const pid = inGuest ? (status.nsPids[1] ?? outerPid) : localPid(this.node, outerPid);
    return {
      startTicks: stat.startTicks,
      sinceMs: isSame ? old.sinceMs : nowMs,
      pid,
      uid: status.uid,
      inGuest,
      comm: stat.comm,
      kind: this.classify(outerPid, inGuest, stat),
    };
  }

  // By what it executes alone: for its arguments the kernel would wait until its memory can be read.
  private classify(outerPid: number, inGuest: boolean, { comm, ppid }: ProcStat): ProcessKind {
    if (inGuest && comm === PAUSED_LAUNCH_COMM) return 'guest';
    const exe = readProcLink(outerPid, 'exe') ?? '';
    const program = this.krgProgramOf(exe);
    if (program !== undefined && !USER_OWNED_HELPERS.has(program)) return classifyKrgProgram(program, comm);
    if (CRIU.test(exe) && this.isCriuLauncher(ppid)) return 'krg';
    if (ppid === process.pid && exe === process.execPath) return 'task';
    return inGuest ? 'guest' : 'local';
  }

  private krgProgramOf(exe: string): string | undefined {
    const isKrgProgram = [this.nativeDirectory, SANDBOX_PROGRAM_DIRECTORY].some((directory) =>
      exe.startsWith(`${directory}/`),
    );
    return isKrgProgram ? KRG_PROGRAM_PATTERN.exec(exe)?.[1] : undefined;
  }

  // CRIU's helpers are its own children. Users can call theirs the same, one below the other without end.
  private isCriuLauncher(outerPid: number, maxDepth = MAX_HELPER_DEPTH): boolean {
    const exe = readProcLink(outerPid, 'exe') ?? '';
    return (
      this.krgProgramOf(exe) !== undefined ||
      (maxDepth > 0 && CRIU.test(exe) && this.isCriuLauncher(readStat(outerPid)?.ppid ?? 0, maxDepth - 1))
    );
  }

  /**
   * What is remembered of a process is wrong from now on: it was made a deputy, with the same PID, name and
   * start time.
   */
  invalidate(outerPid: number): void {
    this.factsByPid.delete(outerPid); // without it nothing is kept of the process either
  }

  /**
   * What the scheduler has counted for the first thread of a process by now; it changes whenever that is
   * given a CPU. Undefined: it has ended.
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
   * The process that runs here under this cluster PID. Next to a body that has come home there may still be
   * its frozen original, which has not become a deputy yet: the body is meant.
   */
  byPid(pid: number): NodeProcess | undefined {
    const found = this.all().filter(
      (process) => process.pid === pid && (process.kind === 'local' || process.kind === 'guest'),
    );
    return found.find((process) => process.kind === 'guest') ?? found[0];
  }

  /** Whether anything at all, a zombie or a deputy included, bears this PID in the guest namespace. */
  isGuestPidTaken(pid: number): boolean {
    return [...this.factsByPid.values()].some((facts) => facts.inGuest && facts.pid === pid);
  }

  /**
   * A process and all its descendants of the same namespace, parents before children; those that have ended
   * are CRIU's business.
   */
  treeOf(root: NodeProcess): NodeProcess[] {
    const tree = [root];
    for (const member of tree)
      tree.push(
        ...this.childrenOf(member.outerPid).filter(
          (process) => process.kind === root.kind && process.stat.state !== 'Z',
        ),
      );
    return tree;
  }

  private childrenOf(outerPid: number): readonly NodeProcess[] {
    this.children ??= byParent(this.processes.values());
    return this.children.get(outerPid) ?? [];
  }

  /** Children of a unit's members that are deputies: processes of the unit that run elsewhere now. */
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

// The file tells only of the first thread. One that was running may have done anything since, uncounted up to
// the next tick; one that was asleep must be given a CPU first, which is counted at once.
function hasReliableSchedstat({ stat, schedstat }: NodeProcess): boolean {
  return stat.threads === 1 && stat.state !== 'R' && stat.state !== 'Z' && schedstat !== '';
}

// The agent itself and the first processes of namespaces run every second and are nobody's business but that
// they are there.
function isPermanentKrgProcess({ outerPid, kind, stat }: NodeProcess): boolean {
  return outerPid === process.pid || (kind === 'krg' && stat.comm === 'krg-init');
}

function isSameProcess(before: NodeProcess, now: NodeProcess): boolean {
  return (
    before.stat.startTicks === now.stat.startTicks &&
    before.parentOuterPid === now.parentOuterPid &&
    (before.stat.state === 'Z') === (now.stat.state === 'Z')
  );
}

function isStillAlive(before: NodeProcess | undefined, now: NodeProcess | undefined): boolean {
  return before !== undefined && before.stat.startTicks === now?.stat.startTicks && now.stat.state !== 'Z';
}

/** Whether it is there for krg, and shown to nobody as a process. */
export function isHidden({ kind }: Pick<NodeProcess, 'kind'>): boolean {
  return kind === 'krg' || kind === 'task';
}

/** True when this PID tells its home, that is when the process can take part in migration at all. */
export function hasHome(process: NodeProcess): boolean {
  return isClusterPid(process.pid);
}
