// The only file that knows cgroups (v2): makes, fills, freezes, kills and removes the agent's own ones, below
// <mount>/krg and, those with capability records, below the cgroups where programs are.
import {
  chownSync,
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  rmdirSync,
  statSync,
  watch,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join, relative, resolve } from 'node:path';
import { decodeSets } from '../../../proto/capability-cgroup';
import { bytesOf, isValidUtf8 } from '../../../proto/byte-text';
import { homeNode } from '../../../proto/pid';
import {
  limitLevels,
  LIMIT_FILES,
  limitTexts,
  type CgroupLimits,
  type Controller,
  sharedLimits,
  type LimitTexts,
} from './cgroup-limits';
import { attempt, findCgroup2Mount, readCgroupPath } from './proc/proc';

// a task in uninterruptible sleep can hold a freeze up; longer than this and the move is given up
const FREEZE_TIMEOUT_MS = 5000;

// begins the name of one for all bodies here of one cgroup at home, whose limits they use together
const SHARED_PREFIX = '@';
const SHARED_LEVELS_PATTERN = /(?<=\/)@[^/]*\//g;

/** The cgroups of one agent. Names are relative to the agent's root `krg`; paths are absolute directories. */
export class Cgroups {
  private readonly mount: string;
  /** Those with capability records below others' cgroups, as far as somebody was seen in them. */
  private readonly externalRecordPaths = new Set<string>();
  /** Of `bodies/<pid>.<incarnation>`: the cgroups between these two. */
  private readonly sharedLevelsByGuest = new Map<string, string>();
  /** What bodies bring along that are counted and not limited yet, in bytes. */
  private readonly incomingBytes = new Map<string, number>();
  /** What the memory was limited to where that was raised for them, by path. */
  private readonly originalMemoryLimits = new Map<string, number>();

  /** Throws when the machine has no cgroup v2: nothing of krg works then. */
  constructor() {
    const mount = findCgroup2Mount();
    if (mount === undefined)
      throw new Error('cgroup v2 is not mounted; mount it with: mount -t cgroup2 none /sys/fs/cgroup');
    this.mount = mount;
    for (const guestPath of listLeafCgroups(this.path('guests')))
      if (guestPath.includes('/'))
        this.sharedLevelsByGuest.set(`guests/${basename(guestPath)}`, dirname(guestPath));
  }

  path(name: string): string {
    const [guest = ''] = /^guests\/[^/]+/.exec(name) ?? [];
    const sharedLevels = this.sharedLevelsByGuest.get(guest);
    return join(
      this.mount,
      'krg',
      sharedLevels === undefined ? name : join('guests', sharedLevels, relative('guests', name)),
    );
  }

  make(name: string): string {
    const path = this.path(name);
    mkdirSync(cgroupFile(path), { recursive: true });
    return path;
  }

  /** Directory of the cgroup a process is in now, or undefined when the process is gone. */
  pathOf(pid: number): string | undefined {
    const path = readCgroupPath(pid);
    return path === undefined ? undefined : resolve(join(this.mount, path)); // the root's has no slash behind
  }

  /** The nearest one around a process that every program can be told, or undefined when the process is gone. */
  plainPathOf(pid: number): string | undefined {
    let path = this.pathOf(pid);
    while (path !== undefined && !isValidUtf8(path)) path = dirname(path);
    return path;
  }

  /** Name below `krg` of the cgroup a process is in, or undefined when it is in somebody else's. */
  nameOf(pid: number): string | undefined {
    const path = readCgroupPath(pid);
    return path?.startsWith('/krg/')
      ? path.slice('/krg/'.length).replace(SHARED_LEVELS_PATTERN, '')
      : undefined;
  }

  /**
   * The capability record in the name of a cgroup, by its directory; empty when there is none. Only root's
   * count: a user can have a part of the hierarchy, where he names what he makes as he likes.
   */
  recordAt(path: string | undefined): string {
    const name = basename(path ?? '');
    if (path === undefined || decodeSets(name) === undefined) return '';
    if (attempt(() => statSync(cgroupFile(path)).uid) !== 0) return '';
    if (dirname(path) !== this.path('cap') && !path.startsWith(this.path('guests')))
      this.externalRecordPaths.add(path);
    return name;
  }

  /** The directories of all cgroups with capability records that are not of bodies. */
  recordPaths(): string[] {
    return [...this.childNames('cap').map((name) => this.path(`cap/${name}`)), ...this.externalRecordPaths];
  }

  /**
   * Gives a process a capability record, below the cgroup it is in: what limits or ends that holds for it as
   * before. Where that is refused (EBUSY, EOPNOTSUPP, a user's own limits) it is below the next one above.
   */
  assignRecord(name: string, pid: number): void {
    const guest = /^guests\/[^/]+/.exec(this.nameOf(pid) ?? '')?.[0];
    const entered = this.foreignAncestorsOf(pid).find((parent) => createAndEnter(join(parent, name), pid));
    if (entered !== undefined) return void this.externalRecordPaths.add(join(entered, name));
    const path = this.make(`${guest ?? 'cap'}/${name}`);
    const previousPath = this.pathOf(pid);
    if (guest !== undefined && previousPath !== undefined) Cgroups.copyFreezeState(path, previousPath); // by its shim: native/shim/lease.c
    Cgroups.add(path, pid);
  }

  /** Makes one with a capability record for a program to come, below that of a process (undefined: of nobody's). */
  createRecordCgroup(name: string, pid?: number): string {
    const parent =
      pid === undefined
        ? undefined
        : this.foreignAncestorsOf(pid).find((path) => isValidUtf8(path) && isDomain(path));
    if (parent === undefined) return this.make(`cap/${name}`);
    const path = join(parent, name);
    mkdirSync(cgroupFile(path), { recursive: true });
    this.externalRecordPaths.add(path);
    return path;
  }

  /**
   * Name of the nearest cgroup around a process below which it can be frozen, so that what limits or ends that
   * holds on, and it does not look empty; undefined when that is ours. From below a user's own he could take it.
   */
  freezerParentOf(pid: number): string | undefined {
    const found = this.foreignAncestorsOf(pid).find(
      (path) => isDomain(path) && attempt(() => statSync(cgroupFile(path)).uid) === 0,
    );
    return found === undefined ? undefined : relative(this.path(''), found);
  }

  /**
   * Whether nothing runs any more in the cgroup of others that a process was in, such as a batch job's, by the path
   * that it had: then whoever ends such a one has.
   */
  isJobCgroupEmpty(path: string): boolean {
    const last = resolve(join(this.mount, path));
    const job = decodeSets(basename(last)) === undefined ? last : dirname(last);
    if (!job.startsWith(`${this.mount}/`) || `${job}/`.startsWith(this.path(''))) return false;
    return (
      attempt(() => readFileSync(cgroupFile(job, 'cgroup.events'), 'latin1'))?.includes('populated 1') !==
      true
    );
  }

  /** What a cgroup and those above it let a process use; undefined: nothing is limited. */
  limitsAt(cgroup = ''): CgroupLimits | undefined {
    const found: (LimitTexts & { path: string })[] = [];
    const read = (path: string, controller: Controller): string | undefined =>
      attempt(() => readFileSync(cgroupFile(path, LIMIT_FILES[controller]), 'latin1'));
    for (let path = cgroup; path.startsWith(`${this.mount}/`); path = dirname(path))
      found.push({ path, cpu: read(path, 'cpu'), memory: read(path, 'memory'), pids: read(path, 'pids') });
    return sharedLimits(found);
  }

  /**
   * Has what will be in a body's cgroup counted, so that it can be limited: memory that a process has already is not.
   * As far as the machine hands out the controllers for that. A new one is put together with those that share limits
   * with it, who must not be killed for the `bytes` that it brings along.
   */
  enableAccounting(name: string, limits: CgroupLimits, bytes = 0): void {
    if (!existsSync(this.path(name))) {
      const home = homeNode(Number(name.split(/[/.]/)[1]));
      const sharedLevels = limitLevels(limits).map(({ cgroup }) => `${SHARED_PREFIX}${home}.${cgroup}`);
      this.sharedLevelsByGuest.delete(name);
      if (sharedLevels.length > 0) this.sharedLevelsByGuest.set(name, join(...sharedLevels));
      mkdirSync(dirname(this.path(name)), { recursive: true });
    }
    for (const controller of Object.keys(limitTexts(limits, 0)))
      this.enableController(dirname(this.path(name)), controller);
    this.incomingBytes.set(name, bytes);
    for (const path of this.sharedAncestorsOf(name)) this.raiseMemoryLimit(path);
  }

  private raiseMemoryLimit(path: string): void {
    const currentLimit = Number(readLimit(path, 'memory.max') ?? NaN); // NaN: as much as there is
    const wanted = memoryUsedIn(path) + this.incomingBytesUnder(path);
    if (!(currentLimit < wanted)) return;
    if (!this.originalMemoryLimits.has(path)) this.originalMemoryLimits.set(path, currentLimit);
    writeLimit(path, 'memory.max', String(wanted));
  }

  private incomingBytesUnder(path: string): number {
    const all = [...this.incomingBytes].filter(([name]) => this.path(name).startsWith(`${path}/`));
    return all.reduce((sum, [, bytes]) => sum + bytes, 0);
  }

  /**
   * Limits a body in which all was counted, to these alone, and with those that share them. `bytes`: of its memory that
   * follow.
   */
  applyLimits(name: string, limits: CgroupLimits, bytes = 0): void {
    const levels = limitLevels(limits);
    const set = (path: string, allowed: CgroupLimits = {}): void => {
      const texts = limitTexts(allowed, memoryUsedIn(path) + bytes);
      for (const [controller, file] of Object.entries(LIMIT_FILES))
        writeLimit(path, file, texts[controller as Controller] ?? 'max');
    };
    this.incomingBytes.delete(name);
    set(this.path(name), limits);
    for (const path of this.sharedAncestorsOf(name)) {
      this.originalMemoryLimits.delete(path);
      set(
        path,
        levels.find(({ cgroup }) => path.endsWith(`.${cgroup}`)),
      );
      this.raiseMemoryLimit(path); // for those who still come
    }
  }

  // Where it is together with others, from the innermost on.
  private sharedAncestorsOf(name: string): string[] {
    const found: string[] = [];
    for (let path = dirname(this.path(name)); basename(path).startsWith(SHARED_PREFIX); path = dirname(path))
      found.push(path);
    return found;
  }

  // To what is below one of ours. What the machine hands out to all of krg is not ours to change.
  private enableController(path: string, controller: string): void {
    if (path !== this.path('')) this.enableController(dirname(path), controller);
    writeLimit(path, 'cgroup.subtree_control', `+${controller}`);
  }

  /** Whether somebody has frozen the one a process is in. */
  isFrozen(pid: number): boolean {
    const events = attempt(() => readFileSync(cgroupFile(this.pathOf(pid) ?? '', 'cgroup.events'), 'latin1'));
    return events?.includes('frozen 1') === true;
  }

  /** Whether somebody has frozen this one, or one above it. */
  isFrozenOrUnderFrozen(path: string): boolean {
    if (!path.startsWith(`${this.mount}/`)) return false;
    return Cgroups.isFrozenItself(path) || this.isFrozenOrUnderFrozen(dirname(path));
  }

  /** Whether this very one is to be frozen. */
  static isFrozenItself(path: string): boolean {
    return attempt(() => readFileSync(cgroupFile(path, 'cgroup.freeze'), 'latin1')) === '1\n';
  }

  /** Whether one belongs to a user or is below one that does, who can freeze it. */
  isUserControlled(path: string): boolean {
    if (!path.startsWith(`${this.mount}/`)) return false;
    return (attempt(() => statSync(cgroupFile(path)).uid) ?? 0) !== 0 || this.isUserControlled(dirname(path));
  }

  // The cgroups of others that a process is in, from the innermost on, without the root.
  private foreignAncestorsOf(pid: number): string[] {
    const current = this.pathOf(pid);
    if (current === undefined || this.nameOf(pid) !== undefined) return [];
    const found: string[] = [];
    const first = this.recordAt(current) === '' ? current : dirname(current);
    for (let path = first; path.startsWith(`${this.mount}/`); path = dirname(path)) found.push(path);
    return found;
  }

  /** Removes one with a record when nobody is in it any more. */
  removeRecordIfEmpty(path: string): void {
    if (Cgroups.pidsIn(path).length === 0 && (Cgroups.remove(path) || !existsSync(cgroupFile(path))))
      this.externalRecordPaths.delete(path);
  }

  childNames(parent: string): string[] {
    return listLeafCgroups(this.path(parent)).map((name) => basename(name));
  }

  /**
   * Makes sure that a cgroup is there which may have been removed as empty meanwhile: by us, by systemd, or by
   * the user whose part of the hierarchy it is in. What is in his is his: its name must not count as root's.
   */
  static ensure(path: string): void {
    if (existsSync(cgroupFile(path))) return;
    Cgroups.ensure(dirname(path));
    mkdirSync(cgroupFile(path));
    const { uid, gid } = statSync(cgroupFile(dirname(path)));
    if (uid !== 0) chownSync(cgroupFile(path), uid, gid);
  }

  static add(path: string, pid: number): void {
    writeFileSync(cgroupFile(path, 'cgroup.procs'), String(pid));
  }

  /** The same for a process that may have ended meanwhile; false when it has. */
  static tryAdd(path: string, pid: number): boolean {
    try {
      Cgroups.add(path, pid);
      return true;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ESRCH') return false;
      throw error;
    }
  }

  static pidsIn(path: string): number[] {
    try {
      return readFileSync(cgroupFile(path, 'cgroup.procs'), 'latin1')
        .split('\n')
        .filter((line) => line !== '')
        .map(Number);
    } catch {
      return []; // removed meanwhile
    }
  }

  /** Members of a cgroup of ours and of those right below it. */
  pidsBelow(name: string): number[] {
    return [name, ...this.childNames(name).map((child) => `${name}/${child}`)].flatMap((cgroup) =>
      Cgroups.pidsIn(this.path(cgroup)),
    );
  }

  /** Kills whatever is in it and removes it with those right below. */
  async killAndRemove(name: string): Promise<void> {
    if (this.pidsBelow(name).length > 0) await Cgroups.kill(this.path(name));
    this.removeWithChildren(name);
  }

  /** Removes an empty one with those right below. */
  removeWithChildren(name: string): void {
    for (const child of this.childNames(name)) Cgroups.remove(this.path(`${name}/${child}`));
    const ancestors = this.sharedAncestorsOf(name);
    if (!Cgroups.remove(this.path(name)) && existsSync(this.path(name))) return;
    this.incomingBytes.delete(name);
    this.sharedLevelsByGuest.delete(name);
    for (const path of ancestors) {
      const originalLimit = this.originalMemoryLimits.get(path);
      if (Cgroups.remove(path)) this.originalMemoryLimits.delete(path);
      else if (originalLimit !== undefined)
        writeLimit(
          path,
          'memory.max',
          String(Math.max(memoryUsedIn(path), originalLimit + this.incomingBytesUnder(path))),
        ); // others are in it
    }
  }

  /** Freezes all members and resolves when the kernel says that they are; rejects after 5 s. */
  static async freeze(path: string): Promise<void> {
    await writeAndAwaitEvent(path, 'cgroup.freeze', 'frozen 1');
  }

  /** Has one be frozen, or not, as another one of ours is that may have gone. */
  static copyFreezeState(path: string, other: string): void {
    const state = attempt(() => readFileSync(cgroupFile(other, 'cgroup.freeze'), 'latin1'));
    if (state !== undefined) writeFileSync(cgroupFile(path, 'cgroup.freeze'), state);
  }

  /** Lets a user see to it that his own program is frozen, or (0) root alone. */
  static chownFreezer(path: string, uid: number): void {
    chownSync(cgroupFile(path, 'cgroup.freeze'), uid, -1);
  }

  /** Lets all members run again. A cgroup that is gone has none: what was in it was killed. */
  static thaw(path: string): void {
    try {
      writeFileSync(cgroupFile(path, 'cgroup.freeze'), '0');
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    }
  }

  /** SIGKILLs every member, frozen or not, and resolves when none is left, as in a cgroup that is gone. */
  static async kill(path: string): Promise<void> {
    await writeAndAwaitEvent(path, 'cgroup.kill', 'populated 0').catch((error: unknown) => {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    });
  }

  /** Removes an empty cgroup; one that is not empty or already gone stays as it is. */
  static remove(path: string): boolean {
    try {
      rmdirSync(cgroupFile(path));
      return true;
    } catch {
      return false; // still populated: the collector tries again later
    }
  }
}

function cgroupFile(path: string, file = ''): Buffer {
  return bytesOf(join(path, file));
}

// What is right below a directory, and in its place what is in those for several bodies together.
function listLeafCgroups(directory: string): string[] {
  const entries = attempt(() => readdirSync(directory, { withFileTypes: true })) ?? []; // never made yet
  return entries
    .filter((entry) => entry.isDirectory())
    .flatMap(({ name }) =>
      name.startsWith(SHARED_PREFIX)
        ? listLeafCgroups(join(directory, name)).map((guestPath) => join(name, guestPath))
        : [name],
    );
}

function readLimit(path: string, file: string): string | undefined {
  return attempt(() => readFileSync(cgroupFile(path, file), 'latin1'));
}

// A controller that the machine does not hand out has no files.
function writeLimit(path: string, file: string, text: string): void {
  attempt(() => writeFileSync(cgroupFile(path, file), text));
}

function memoryUsedIn(path: string): number {
  return Number(readLimit(path, 'memory.current') ?? 0);
}

// What is below it can have processes of its own.
function isDomain(path: string): boolean {
  return attempt(() => readFileSync(cgroupFile(path, 'cgroup.type'), 'latin1')) === 'domain\n';
}

// The process ends up in it, or nothing has changed.
function createAndEnter(path: string, pid: number): boolean {
  try {
    mkdirSync(cgroupFile(path));
    Cgroups.add(path, pid);
    return true;
  } catch {
    Cgroups.remove(path);
    return false;
  }
}

/**
 * Switches something on for a cgroup, and resolves when its events say so. When the cgroup vanishes both
 * parts fail, and one that nobody waits for ends the agent.
 */
async function writeAndAwaitEvent(path: string, file: string, line: string): Promise<void> {
  await Promise.all([
    waitForEvent(path, line, FREEZE_TIMEOUT_MS),
    Promise.resolve().then(() => {
      writeFileSync(cgroupFile(path, file), '1');
    }),
  ]);
}

/** Resolves when cgroup.events contains the line; the kernel reports changes of that file to inotify. */
function waitForEvent(path: string, line: string, timeoutMs: number): Promise<void> {
  const file = join(path, 'cgroup.events');
  const hasEvent = (): boolean => readFileSync(cgroupFile(file), 'latin1').split('\n').includes(line);
  return new Promise((resolve, reject) => {
    const finish = (error?: Error): void => {
      watcher.close();
      clearTimeout(timer);
      clearInterval(poll);
      if (error === undefined) resolve();
      else reject(error);
    };
    const check = (): void => {
      try {
        if (hasEvent()) finish();
      } catch (error) {
        finish(error as Error); // the cgroup vanished
      }
    };
    const watcher = watch(cgroupFile(file), check);
    const timer = setTimeout(
      () => finish(new Error(`cgroup ${path} did not reach "${line}" within ${timeoutMs} ms`)),
      timeoutMs,
    );
    // an event between the write and the watch's start would be lost otherwise
    const poll = setInterval(check, 20);
    setImmediate(check);
  });
}
