// The agent's interface to cgroup v2. Creates, populates, limits, freezes, kills and removes the agent's
// cgroups, most of which are below MOUNT/krg.
//
// Each guest, a process tree that migrated to this node, has the cgroup `guests/PID.GENERATION`. A
// "capability record" is a cgroup whose name encodes the krg capabilities of its processes, such as
// CAN_MIGRATE. Record cgroups are also created outside MOUNT/krg, below the cgroup that a process is already
// in.
//
// On a workstation, the cgroups of guests are below MOUNT/krg-idle/krg instead, under the same names. A CPU
// weight counts only among siblings, so idle priority needs a top-level cgroup (idle-priority.ts).
import { randomBytes } from 'node:crypto';
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  rmdirSync,
  statSync,
  watch,
} from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { basename, dirname, join, relative, resolve } from 'node:path';
import { settlesWithin } from '../daemon/bounded-wait';
import { decodeSets } from '../../../proto/capability-cgroup';
import { bytesOf, isValidUtf8 } from '../../../proto/byte-text';
import { homeNode } from '../../../proto/pid';
import { addToCgroupIf, readCgroupFile, writeCgroupFile } from './cgroup-files';
import {
  limitLevels,
  LIMIT_FILES,
  limitTexts,
  type CgroupLimits,
  type Controller,
  sharedLimits,
  type LimitTexts,
} from './cgroup-limits';
import { attempt, findCgroup2Mount, readCgroupPath, readStat } from './proc/proc';
import { hasPid, identifyProcesses, type StartedProcess } from './proc/process-ref';

export const IDLE_CGROUP = 'krg-idle';
const OWN_PREFIX_PATTERN = new RegExp(`^(/${IDLE_CGROUP})?/krg/`);

const WARM_UP_TIMEOUT_MS = 50; // Node.js's thread pool may be busy with a slow disk
// A thread in uninterruptible sleep can delay a freeze. A freeze or a kill fails after this timeout.
const FREEZE_TIMEOUT_MS = 5000;
const RESERVATION_MS = 30_000; // how long a new, empty cgroup waits for its program
const DELEGATED_FREEZER_GID = 65_534; // nogroup; the group has no write access to the directory

// The name prefix of a shared level: an intermediate cgroup below `guests` that mirrors one cgroup of a home
// node. All guests from that cgroup are placed in the shared level, so that they share its limits.
const SHARED_PREFIX = '@';
// The name suffix of a cgroup with a guest's orphans that a checkpoint has omitted. homefs does not log their file
// changes (native/sandbox/homefs/remote/request-origin.c). The suffix is not part of the capability record.
const OMITTED_SUFFIX = '.omitted';
// Tasks run in `tasks/SHARED_LEVELS/processes`, because a cgroup that enables controllers cannot have processes.
const TASK_LEAF = 'processes';
const SHARED_LEVELS_PATTERN = /(?<=\/)@[^/]*\//g;

/** The kernel has not completed the freeze or the kill of a cgroup in time. */
export class CgroupTimeoutError extends Error {}

/**
 * The cgroups of one agent. A `name` is relative to MOUNT/krg and omits shared levels. A `path` is an
 * absolute directory.
 */
export class Cgroups {
  private warmingUp: Promise<void> | undefined;
  private readonly mount: string;
  /**
   * The known capability record cgroups outside MOUNT/krg. A path is added when the agent creates the cgroup
   * or sees a process in it.
   */
  private readonly externalRecordPaths = new Set<string>();
  /** For each cgroup whose program may not have started yet, the end of the wait in monotonic time. */
  private readonly reservedUntilMs = new Map<string, number>();
  /** For each `guests/PID.GENERATION`, the shared levels between `guests` and the guest's own cgroup. */
  private readonly sharedLevelsByGuest = new Map<string, string>();
  /** The guests below MOUNT/krg-idle, each as `guests/PID.GENERATION`. */
  private readonly idleGuests = new Set<string>();
  /** The expected memory of each incoming guest whose limits are not applied yet. */
  private readonly incomingBytes = new Map<string, number>();
  /** The original memory.max of each shared level whose limit was raised for incoming guests, by path. */
  private readonly originalMemoryLimits = new Map<string, number>();

  /** Throws if cgroup v2 is not mounted, because krg cannot work without it. */
  constructor() {
    const mount = findCgroup2Mount();
    if (mount === undefined)
      throw new Error('cgroup v2 is not mounted; mount it with: mount -t cgroup2 none /sys/fs/cgroup');
    this.mount = mount;
    const idlePaths = listLeafCgroups(this.idlePath('guests'));
    for (const guestPath of idlePaths) this.idleGuests.add(`guests/${basename(guestPath)}`);
    for (const guestPath of [...listLeafCgroups(this.path('guests')), ...idlePaths])
      if (guestPath.includes('/'))
        this.sharedLevelsByGuest.set(`guests/${basename(guestPath)}`, dirname(guestPath));
  }

  path(name: string): string {
    const [guest = ''] = /^guests\/[^/]+/.exec(name) ?? [];
    const sharedLevels = this.sharedLevelsByGuest.get(guest);
    return join(
      this.idleGuests.has(guest) ? this.idleRoot : this.mount,
      'krg',
      sharedLevels === undefined ? name : join('guests', sharedLevels, relative('guests', name)),
    );
  }

  /** The directory of the cgroup that has idle priority. */
  get idleRoot(): string {
    return join(this.mount, IDLE_CGROUP);
  }

  /** Returns the directory that a cgroup other than a guest's has below the idle cgroup. */
  idlePath(name: string): string {
    return join(this.idleRoot, 'krg', name);
  }

  /** Places a guest's cgroup below the idle cgroup. Has no effect once the guest's cgroup exists. */
  markIdle(name: string): void {
    if (!existsSync(this.path(name))) this.idleGuests.add(name);
  }

  isIdleGuest(name: string): boolean {
    return this.idleGuests.has(name);
  }

  get hasIdleGuests(): boolean {
    return this.idleGuests.size > 0;
  }

  /** Whether a process is below the idle cgroup. */
  isIdle(pid: number): boolean {
    return this.isIdlePath(this.pathOf(pid) ?? '');
  }

  isIdlePath(path: string): boolean {
    return path.startsWith(`${this.idleRoot}/`);
  }

  /** Whether a cgroup is below MOUNT/krg or MOUNT/krg-idle/krg. */
  isOwnPath(path: string): boolean {
    return OWN_PREFIX_PATTERN.test(path.slice(this.mount.length));
  }

  /** Whether a process is a task that runs in krg's cgroup for tasks, or descends from such a task. */
  isInTask(pid: number): boolean {
    return this.taskCgroupAround(this.pathOf(pid)) !== undefined;
  }

  /** Returns the task cgroup (see `makeTaskCgroup`) at or above `path`, or undefined. */
  taskCgroupAround(path = ''): string | undefined {
    if (!this.taskRoots.some((root) => path.startsWith(`${root}/`))) return undefined;
    return basename(path) === TASK_LEAF ? path : dirname(path); // the parent of a capability record
  }

  /**
   * Creates the cgroup for a starting task, and returns the path. Tasks from the same cgroup on the node `home`
   * share the limits, if the system provides the controllers. The limit values are part of each shared level's
   * name, so an older task cannot undo a change of the limits.
   */
  makeTaskCgroup(home: number, limits: CgroupLimits, isIdle: boolean): string {
    let path = isIdle ? this.idlePath('tasks') : this.path('tasks');
    for (const level of limitLevels(limits)) {
      path = join(
        path,
        [`${SHARED_PREFIX}${home}`, level.cgroup, level.cpus, level.memoryBytes, level.pids].join('.'),
      );
      mkdirSync(path, { recursive: true });
      for (const controller of Object.keys(limitTexts(level, 0)))
        this.enableController(dirname(path), controller);
      writeLimits(path, level, 0);
    }
    const leaf = join(path, TASK_LEAF);
    mkdirSync(leaf, { recursive: true });
    this.reservedUntilMs.set(leaf, performance.now() + RESERVATION_MS);
    return leaf;
  }

  /** Removes the unused cgroups of tasks, except for `reservedPaths`, to which frozen processes will return. */
  removeEmptyTaskCgroups(reservedPaths: ReadonlySet<string>): void {
    const removeBelow = (parent: string): void => {
      const entries = attempt(() => readdirSync(parent, { withFileTypes: true })) ?? [];
      for (const { name } of entries.filter((entry) => entry.isDirectory())) {
        const path = join(parent, name);
        removeBelow(path);
        if (!reservedPaths.has(path) && !this.awaitsProgram(path)) Cgroups.remove(path);
      }
    };
    for (const root of this.taskRoots) removeBelow(root);
  }

  private get taskRoots(): string[] {
    return [this.path('tasks'), this.idlePath('tasks')];
  }

  private awaitsProgram(path: string): boolean {
    if ((this.reservedUntilMs.get(path) ?? 0) <= performance.now()) this.reservedUntilMs.delete(path);
    return this.reservedUntilMs.has(path);
  }

  make(name: string): string {
    const path = this.path(name);
    mkdirSync(cgroupFile(path), { recursive: true });
    return path;
  }

  /** Returns the directory of a process's current cgroup, or undefined if the process has exited. */
  pathOf(pid: number): string | undefined {
    const path = readCgroupPath(pid);
    // resolve() removes the root cgroup's trailing slash
    return path === undefined ? undefined : resolve(join(this.mount, path));
  }

  /**
   * Returns the nearest enclosing cgroup of a process whose path is valid UTF-8, and can thus be passed to
   * any program. Returns undefined if the process has exited.
   */
  plainPathOf(pid: number): string | undefined {
    let path = this.pathOf(pid);
    while (path !== undefined && !isValidUtf8(path)) path = dirname(path);
    return path;
  }

  /** Returns the name of a process's cgroup, or undefined if the process is outside MOUNT/krg. */
  nameOf(pid: number): string | undefined {
    const path = readCgroupPath(pid);
    return path !== undefined && OWN_PREFIX_PATTERN.test(path)
      ? path.replace(OWN_PREFIX_PATTERN, '').replace(SHARED_LEVELS_PATTERN, '')
      : undefined;
  }

  /**
   * Returns the capability record in the name of a cgroup, or an empty string if there is none. Only cgroups
   * that root owns count, because a user with a delegated subtree can choose any names there.
   */
  recordAt(path: string | undefined): string {
    const name = basename(path ?? '', OMITTED_SUFFIX);
    if (path === undefined || decodeSets(name) === undefined) return '';
    if (attempt(() => statSync(cgroupFile(path)).uid) !== 0) return '';
    const isOfGuest = path.startsWith(this.path('guests')) || path.startsWith(this.idlePath('guests'));
    if (dirname(path) !== this.path('cap') && !isOfGuest) this.externalRecordPaths.add(path);
    return name;
  }

  /** Returns the directories of the known capability record cgroups, except those of guests. */
  recordPaths(): string[] {
    return [...this.childNames('cap').map((name) => this.path(`cap/${name}`)), ...this.externalRecordPaths];
  }

  /**
   * Moves a process into the capability record cgroup `name`. The record is created below the process's
   * current cgroup, so that the process is still limited and killed with that cgroup. If the kernel refuses
   * (EBUSY, EOPNOTSUPP, or limits that a user has set), the next ancestor is tried. The last resort is a
   * cgroup below MOUNT/krg. The descendants of a guest or of a task stay in that guest's or task's cgroup.
   *
   * @returns false if the process is in a delegated cgroup that cannot hold the record. No ancestor is tried
   *   then, because the owner could provoke the failure to escape the delegated cgroup's limits.
   */
  assignRecord(name: string, process: StartedProcess): boolean {
    const pid = process.outerPid;
    // Some kernels refuse to show a very long path, which only a delegated cgroup has.
    if (this.pathOf(pid) === undefined) return !hasPid(process);
    const guest = /^guests\/[^/]+/.exec(this.nameOf(pid) ?? '')?.[0];
    const { parents, isDelegated } = this.recordParentsOf(pid);
    const entered = parents.find((parent) => createAndEnter(join(parent, name), process));
    if (entered !== undefined) this.externalRecordPaths.add(join(entered, name));
    if (entered !== undefined || isDelegated) return entered !== undefined;
    const path = this.make(`${guest ?? 'cap'}/${name}${this.isOmitted(pid) ? OMITTED_SUFFIX : ''}`);
    const previousPath = this.pathOf(pid);
    // The shim may have frozen the previous cgroup when the guest's lease expired (native/guests/shim/lease.c).
    if (guest !== undefined && previousPath !== undefined) Cgroups.copyFreezeState(path, previousPath);
    Cgroups.tryAdd(path, process);
    return true;
  }

  // Returns the cgroups below which a process's record may be created, innermost first. For a process in a
  // delegated cgroup, the list ends with the outermost cgroup that a user owns.
  private recordParentsOf(pid: number): { parents: string[]; isDelegated: boolean } {
    const task = this.taskCgroupAround(this.pathOf(pid));
    if (task !== undefined) return { parents: [task], isDelegated: false };
    const ancestors = this.foreignAncestorsOf(pid);
    const delegated = delegatedLevels(ancestors);
    return { parents: delegated.length > 0 ? delegated : ancestors, isDelegated: delegated.length > 0 };
  }

  /** Whether `markOmitted` has marked the process or one of its ancestors. */
  isOmitted(pid: number): boolean {
    const name = this.nameOf(pid) ?? '';
    return name.startsWith('guests/') && name.endsWith(OMITTED_SUFFIX);
  }

  /**
   * Marks a frozen guest's process, and its future descendants, as omitted from the guest's checkpoints. The
   * process stays below the guest's cgroup, so signals, streams, limits and the lease still cover the process.
   */
  markOmitted(process: StartedProcess): void {
    const name = this.nameOf(process.outerPid) ?? '';
    const [, guest, record = ''] = /^(guests\/[^/]+)(?:\/([^/]+))?$/.exec(name) ?? [];
    if (guest === undefined || record.endsWith(OMITTED_SUFFIX)) return;
    const path = this.make(`${guest}/${record}${OMITTED_SUFFIX}`);
    Cgroups.copyFreezeState(path, this.path(name));
    Cgroups.tryAdd(path, process);
  }

  /**
   * Makes the next move of a process fast, if that move follows immediately. Of several moves in quick
   * succession, only the first waits for an RCU grace period, which takes about 10 ms. This method takes that
   * wait off the main thread, by moving the agent into the agent's own cgroup. Never rejects.
   */
  async warmUp(): Promise<void> {
    const path = this.warmingUp === undefined ? this.pathOf(process.pid) : undefined;
    if (path !== undefined)
      this.warmingUp = writeFile(cgroupFile(path, 'cgroup.procs'), String(process.pid))
        .catch(() => undefined)
        .finally(() => (this.warmingUp = undefined));
    if (this.warmingUp !== undefined) await settlesWithin(this.warmingUp, WARM_UP_TIMEOUT_MS);
  }

  /**
   * Returns the nearest cgroup around a process that can hold a capability record cgroup, if there is one. If a
   * delegated cgroup has no such level, returns the delegated cgroup, so that the program's start fails.
   */
  recordParentOf(pid: number): string | undefined {
    const { parents, isDelegated } = this.recordParentsOf(pid);
    const usable = parents.find((path) => isValidUtf8(path) && isDomain(path));
    return usable ?? (isDelegated ? parents.at(-1) : undefined);
  }

  /**
   * Creates a capability record cgroup for a program that has not started yet, and returns its path. The
   * cgroup is created below `parent` (see `recordParentOf`), or by default below MOUNT/krg/cap.
   */
  createRecordCgroup(name: string, parent?: string): string {
    const path = parent === undefined ? this.make(`cap/${name}`) : join(parent, name);
    Cgroups.ensure(dirname(path)); // a recursive mkdir would recreate a user's cgroup as root's
    if (!existsSync(cgroupFile(path))) mkdirSync(cgroupFile(path));
    if (parent !== undefined) this.externalRecordPaths.add(path);
    this.reservedUntilMs.set(path, performance.now() + RESERVATION_MS);
    return path;
  }

  /**
   * Chooses the parent for the cgroup in which a process is frozen: the nearest enclosing cgroup that root
   * owns and that can have populated children. That cgroup's limits and kills then still apply, and the
   * cgroup does not appear empty. A user's cgroup is unsuitable, because the user could move the process out
   * of the freezer.
   *
   * @returns the name relative to MOUNT/krg, or undefined if there is no such cgroup outside MOUNT/krg
   */
  freezerParentOf(pid: number): string | undefined {
    const found = this.foreignAncestorsOf(pid).find((path) => isDomain(path) && !this.isUserControlled(path));
    return found === undefined ? undefined : relative(this.path(''), found);
  }

  /**
   * Whether a cgroup that krg does not own, such as that of a batch job, has become empty. An empty cgroup
   * indicates that the job's manager has killed the job. `path` is the last cgroup of a process, as shown in
   * /proc/PID/cgroup.
   */
  isJobCgroupEmpty(path: string): boolean {
    const last = resolve(join(this.mount, path));
    const job = decodeSets(basename(last)) === undefined ? last : dirname(last);
    if (!job.startsWith(`${this.mount}/`) || `${job}/`.startsWith(this.path(''))) return false;
    return attempt(() => readCgroupFile(job, 'cgroup.events'))?.includes('populated 1') !== true;
  }

  // Returns a cgroup and its ancestors, innermost first, without the root cgroup.
  private levelsOf(cgroup: string): string[] {
    const levels: string[] = [];
    for (let path = cgroup; path.startsWith(`${this.mount}/`); path = dirname(path)) levels.push(path);
    return levels;
  }

  /** Returns the combined limits of a cgroup directory and its ancestors, or undefined if nothing is limited. */
  limitsAt(cgroup = ''): Required<CgroupLimits> | undefined {
    const found: (LimitTexts & { path: string })[] = [];
    const read = (path: string, controller: Controller): string | undefined => {
      const file = LIMIT_FILES[controller];
      // Most of the files are missing, and an exception costs far more than the check.
      return existsSync(cgroupFile(path, file)) ? readLimit(path, file) : undefined;
    };
    for (const path of this.levelsOf(cgroup))
      found.push({ path, cpu: read(path, 'cpu'), memory: read(path, 'memory'), pids: read(path, 'pids') });
    return sharedLimits(found);
  }

  /**
   * Enables the controllers that `limits` needs for a guest's cgroup, if the system provides them. Call
   * before the restore, because memory that a process already has is not charged to a cgroup later.
   *
   * A new guest is placed below its shared levels. Their memory limits are raised by up to `bytes`, the
   * guest's expected memory, so that the arrival does not get other guests OOM-killed.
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
    const currentLimit = Number(readLimit(path, 'memory.max') ?? NaN); // NaN means unlimited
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
   * Sets the limits of a guest's cgroup and of its shared levels, replacing any previous limits. Requires
   * `enableAccounting`. `bytes` is the guest's memory that has yet to arrive through post-copy.
   */
  applyLimits(name: string, limits: CgroupLimits, bytes = 0): void {
    const levels = limitLevels(limits);
    const set = (path: string, allowed: CgroupLimits = {}): void =>
      writeLimits(path, allowed, memoryUsedIn(path) + bytes);
    this.incomingBytes.delete(name);
    set(this.path(name), limits);
    for (const path of this.sharedAncestorsOf(name)) {
      this.originalMemoryLimits.delete(path);
      set(
        path,
        levels.find(({ cgroup }) => path.endsWith(`.${cgroup}`)),
      );
      this.raiseMemoryLimit(path); // for other guests that are still arriving
    }
  }

  // Returns the shared levels above a guest's cgroup, innermost first.
  private sharedAncestorsOf(name: string): string[] {
    const found: string[] = [];
    for (let path = dirname(this.path(name)); basename(path).startsWith(SHARED_PREFIX); path = dirname(path))
      found.push(path);
    return found;
  }

  // Enables a controller for the children of `path`, and for each ancestor up to MOUNT/krg. The controllers
  // that the system enables for MOUNT/krg itself are left unchanged.
  private enableController(path: string, controller: string): void {
    if (dirname(path) !== this.mount) this.enableController(dirname(path), controller);
    writeLimit(path, 'cgroup.subtree_control', `+${controller}`);
  }

  /** Whether the cgroup of a process is frozen. */
  isFrozen(pid: number): boolean {
    const events = attempt(() => readCgroupFile(this.pathOf(pid) ?? '', 'cgroup.events'));
    return events?.includes('frozen 1') === true;
  }

  /** Whether a freeze was requested for the cgroup or for any ancestor. */
  isFrozenOrUnderFrozen(path: string): boolean {
    return this.levelsOf(path).some((level) => Cgroups.isFrozenItself(level));
  }

  /** Whether a freeze was requested for this cgroup itself, regardless of its ancestors. */
  static isFrozenItself(path: string): boolean {
    return attempt(() => readCgroupFile(path, 'cgroup.freeze')) === '1\n';
  }

  /** Whether a non-root user owns the cgroup or an ancestor, and can therefore freeze the cgroup. */
  isUserControlled(path: string): boolean {
    return this.levelsOf(path).some(isOwnedByUser);
  }

  // Returns the cgroups that contain a process, innermost first, without the root cgroup and any capability
  // record. The result is empty for a process below MOUNT/krg.
  private foreignAncestorsOf(pid: number): string[] {
    const current = this.pathOf(pid);
    if (current === undefined || this.nameOf(pid) !== undefined) return [];
    return this.levelsOf(this.recordAt(current) === '' ? current : dirname(current));
  }

  /** Removes a capability record cgroup if it contains no process, and awaits none. */
  removeRecordIfEmpty(path: string): void {
    if (this.awaitsProgram(path)) return;
    // A user can replace a record with a cgroup that the agent can never remove.
    if (isOwnedByUser(path)) return void this.externalRecordPaths.delete(path);
    if (Cgroups.pidsIn(path).length === 0 && (Cgroups.remove(path) || !existsSync(cgroupFile(path))))
      this.externalRecordPaths.delete(path);
  }

  childNames(parent: string): string[] {
    const paths = [this.path(parent), ...(parent === 'guests' ? [this.idlePath(parent)] : [])];
    return paths.flatMap((path) => listLeafCgroups(path)).map((name) => basename(name));
  }

  /**
   * Recreates a cgroup that may have been removed while empty, by the agent, by systemd or by the user who
   * owns the subtree. In a user's subtree, the new cgroup is given to that user, so that its name is not
   * trusted as a capability record.
   */
  static ensure(path: string): void {
    if (existsSync(cgroupFile(path))) return;
    Cgroups.ensure(dirname(path));
    mkdirSync(cgroupFile(path));
    const owner = nearestUserAbove(path);
    if (owner !== undefined) chownSync(cgroupFile(path), owner.uid, owner.gid);
  }

  /** Returns the cgroup to which a process returns after a freeze: `origin`, which is recreated if necessary. */
  restoreOrigin(origin: string): string {
    Cgroups.ensure(origin);
    return origin;
  }

  /**
   * Moves a process back to its original cgroup. The owner of a delegated cgroup can make the move fail, for example
   * with a file lease. The process then joins the nearest usable level of the delegated cgroup, or a new child there.
   *
   * @returns false if the delegated cgroup has no usable place. Returns true for a process that has exited.
   * @throws if an origin that no user controls refuses the process
   */
  returnTo(origin: string, process: StartedProcess): boolean {
    try {
      Cgroups.tryAdd(this.restoreOrigin(origin), process);
      return true;
    } catch (error) {
      const delegated = delegatedLevels(this.levelsOf(origin));
      if (delegated.length === 0) throw error;
      return delegated.some((level) => this.enterAtOrBelow(level, process)) || !hasPid(process);
    }
  }

  // Prefers a new child, because a cgroup with processes cannot enable controllers for its children. The child is
  // removed with the empty capability records.
  private enterAtOrBelow(level: string, process: StartedProcess): boolean {
    const child = join(level, `krg-returned-${randomBytes(8).toString('hex')}`);
    if (!createAndEnter(child, process)) return attempt(() => Cgroups.tryAdd(level, process)) === true;
    this.externalRecordPaths.add(child);
    return true;
  }

  static add(path: string, pid: number): void {
    writeCgroupFile(path, 'cgroup.procs', String(pid));
  }

  /**
   * Moves a process into a cgroup. Returns false if the process has exited.
   *
   * cgroup.procs accepts only a PID, and the write can wait for milliseconds before the kernel looks up the
   * PID. A process that has taken the PID meanwhile, for itself or for a thread, moves on to the cgroup of its parent.
   */
  static tryAdd(path: string, process: StartedProcess): boolean {
    if (!hasPid(process) || !addIfAlive(path, process)) return false;
    if (hasPid(process)) return true;
    const parentCgroup = readCgroupPath(readStat(process.outerPid)?.ppid ?? 0);
    const threads = attempt(() => readCgroupFile(path, 'cgroup.threads').split('\n')) ?? [];
    if (parentCgroup !== undefined && threads.includes(String(process.outerPid)))
      evict(path, process.outerPid, join(findCgroup2Mount() ?? '', parentCgroup));
    return false;
  }

  /** Returns the processes in a cgroup. The second listing proves that the start times are the members'. */
  static membersOf(path: string): StartedProcess[] {
    const listed = identifyProcesses(Cgroups.pidsIn(path));
    const remaining = new Set(Cgroups.pidsIn(path));
    return listed.filter(({ outerPid }) => remaining.has(outerPid));
  }

  static pidsIn(path: string): number[] {
    try {
      return readCgroupFile(path, 'cgroup.procs')
        .split('\n')
        .filter((line) => line !== '')
        .map(Number);
    } catch {
      return []; // the cgroup was removed
    }
  }

  /** Returns the processes in a cgroup and in all its descendants. */
  static pidsInSubtree(path: string): number[] {
    const children = attempt(() => readdirSync(path, { withFileTypes: true })) ?? [];
    return [
      ...Cgroups.pidsIn(path),
      ...children.flatMap((entry) =>
        entry.isDirectory() ? Cgroups.pidsInSubtree(join(path, entry.name)) : [],
      ),
    ];
  }

  /** Returns the processes in the named cgroup and in its direct children. */
  pidsBelow(name: string): number[] {
    return [name, ...this.childNames(name).map((child) => `${name}/${child}`)].flatMap((cgroup) =>
      Cgroups.pidsIn(this.path(cgroup)),
    );
  }

  /** Kills all processes in the named cgroup, and removes the cgroup and its direct children. */
  async killAndRemove(name: string): Promise<void> {
    if (this.pidsBelow(name).length > 0) await Cgroups.kill(this.path(name));
    this.removeWithChildren(name);
  }

  /** Removes an empty cgroup, its direct children, and any shared levels that become empty. */
  removeWithChildren(name: string): void {
    for (const child of this.childNames(name)) Cgroups.remove(this.path(`${name}/${child}`));
    const ancestors = this.sharedAncestorsOf(name);
    if (!Cgroups.remove(this.path(name)) && existsSync(this.path(name))) return;
    this.incomingBytes.delete(name);
    this.sharedLevelsByGuest.delete(name);
    this.idleGuests.delete(name);
    for (const path of ancestors) {
      const originalLimit = this.originalMemoryLimits.get(path);
      if (Cgroups.remove(path)) this.originalMemoryLimits.delete(path);
      else if (originalLimit !== undefined)
        writeLimit(
          path,
          'memory.max',
          String(Math.max(memoryUsedIn(path), originalLimit + this.incomingBytesUnder(path))),
        ); // Other guests remain in this shared level, so lower its raised limit again.
    }
  }

  /** Freezes a cgroup and resolves when the kernel reports it as frozen. Rejects after 5 s. */
  static async freeze(path: string): Promise<void> {
    await writeAndAwaitEvent(path, 'cgroup.freeze', 'frozen 1');
  }

  /** Gives `path` the freeze state of the cgroup `other`. Does nothing if `other` no longer exists. */
  static copyFreezeState(path: string, other: string): void {
    const state = attempt(() => readCgroupFile(other, 'cgroup.freeze'));
    if (state !== undefined) writeCgroupFile(path, 'cgroup.freeze', state);
  }

  /**
   * Gives cgroup.freeze to a user, so that a CRIU with that user's credentials can use the freezer. The user
   * can keep a descriptor of the file for as long as the cgroup exists. The group of the cgroup's
   * directory records that fact, because the user can change the attributes of the file.
   */
  static delegateFreezer(path: string, uid: number): void {
    chownSync(cgroupFile(path), -1, DELEGATED_FREEZER_GID);
    chownSync(cgroupFile(path, 'cgroup.freeze'), uid, -1);
  }

  /** Keeps the user from opening cgroup.freeze again. */
  static reclaimFreezer(path: string): void {
    chownSync(cgroupFile(path, 'cgroup.freeze'), 0, 0);
    chmodSync(cgroupFile(path, 'cgroup.freeze'), 0o644);
  }

  /** Whether `delegateFreezer` was ever called for the cgroup, so that a user may be able to thaw the cgroup. */
  static wasFreezerDelegated(path: string): boolean {
    return attempt(() => statSync(cgroupFile(path)).gid) === DELEGATED_FREEZER_GID;
  }

  /**
   * Thaws a cgroup. A missing cgroup is not an error, because the cgroup's processes were killed. A file lease on
   * a delegated freezer is ignored too, because the lease's holder can freeze and thaw the cgroup anyway.
   */
  static thaw(path: string): void {
    try {
      writeCgroupFile(path, 'cgroup.freeze', '0');
    } catch (error) {
      if (!['ENOENT', 'EAGAIN'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
    }
  }

  /** Sends SIGKILL to every process in a cgroup, frozen or not. Resolves when the cgroup is empty or gone. */
  static async kill(path: string): Promise<void> {
    await writeAndAwaitEvent(path, 'cgroup.kill', 'populated 0').catch((error: unknown) => {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    });
  }

  /** Whether the cgroup or a descendant has a process. A cgroup whose state cannot be read counts as populated. */
  static isPopulated(path: string): boolean {
    const events = cgroupFile(path, 'cgroup.events');
    return (
      existsSync(events) &&
      attempt(() => readCgroupFile(path, 'cgroup.events'))?.includes('populated 0') !== true
    );
  }

  /** Removes an empty cgroup. Returns false if the cgroup is populated or already gone. */
  static remove(path: string): boolean {
    try {
      rmdirSync(cgroupFile(path));
      return true;
    } catch {
      return false; // still populated, or already gone
    }
  }
}

function addIfAlive(path: string, process: StartedProcess): boolean {
  try {
    return addToCgroupIf(path, process.outerPid, () => hasPid(process));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') return false;
    throw error;
  }
}

// Moves a process, and the descendants that it has forked in the cgroup `from`, to the cgroup `to`.
function evict(from: string, pid: number, to: string): void {
  attempt(() => Cgroups.add(to, pid));
  for (const child of Cgroups.pidsIn(from)) if (readStat(child)?.ppid === pid) evict(from, child, to);
}

function cgroupFile(path: string, file = ''): Buffer {
  return bytesOf(join(path, file));
}

// Lists the child cgroups of a directory. A shared level is replaced by the cgroups inside it, as relative
// paths.
function listLeafCgroups(directory: string): string[] {
  // the directory may not exist yet
  const entries = attempt(() => readdirSync(directory, { withFileTypes: true })) ?? [];
  return entries
    .filter((entry) => entry.isDirectory())
    .flatMap(({ name }) =>
      name.startsWith(SHARED_PREFIX)
        ? listLeafCgroups(join(directory, name)).map((guestPath) => join(name, guestPath))
        : [name],
    );
}

function readLimit(path: string, file: string): string | undefined {
  return attempt(() => readCgroupFile(path, file));
}

// Ignores errors, because a controller that the system has not enabled has no files.
function writeLimit(path: string, file: string, text: string): void {
  attempt(() => writeCgroupFile(path, file, text));
}

function writeLimits(path: string, limits: CgroupLimits, usedBytes: number): void {
  const texts = limitTexts(limits, usedBytes);
  for (const [controller, file] of Object.entries(LIMIT_FILES))
    writeLimit(path, file, texts[controller as Controller] ?? 'max');
}

function memoryUsedIn(path: string): number {
  return Number(readLimit(path, 'memory.current') ?? 0);
}

// Returns the owner of the nearest user-owned ancestor. The direct parent is not enough, because a delegated cgroup
// can contain root-owned cgroups, such as capability records.
function nearestUserAbove(path: string): { uid: number; gid: number } | undefined {
  const parent = dirname(path);
  if (!existsSync(cgroupFile(parent, 'cgroup.procs'))) return undefined; // outside the cgroup file system
  const owner = attempt(() => statSync(cgroupFile(parent)));
  return owner !== undefined && owner.uid !== 0 ? owner : nearestUserAbove(parent);
}

// Cuts a list of nested cgroups, innermost first, after the outermost cgroup that a user owns.
function delegatedLevels(levels: readonly string[]): string[] {
  return levels.slice(0, levels.map(isOwnedByUser).lastIndexOf(true) + 1);
}

function isOwnedByUser(path: string): boolean {
  return (attempt(() => statSync(cgroupFile(path)).uid) ?? 0) !== 0;
}

// Only the children of a cgroup of type "domain" can contain whole processes.
function isDomain(path: string): boolean {
  return attempt(() => readCgroupFile(path, 'cgroup.type')) === 'domain\n';
}

// Creates a cgroup and moves the process into it. On failure, removes the cgroup again and returns false.
function createAndEnter(path: string, process: StartedProcess): boolean {
  try {
    mkdirSync(cgroupFile(path));
    if (Cgroups.tryAdd(path, process)) return true;
  } catch {
    // The caller tries the next ancestor.
  }
  Cgroups.remove(path);
  return false;
}

/**
 * Writes 1 to a control file, and resolves when `line` appears in cgroup.events. If the cgroup vanishes, both
 * the write and the wait fail. Promise.all handles both rejections, because an unhandled rejection would
 * crash the agent.
 */
async function writeAndAwaitEvent(path: string, file: string, line: string): Promise<void> {
  await Promise.all([
    waitForEvent(path, line, FREEZE_TIMEOUT_MS),
    Promise.resolve().then(() => {
      writeCgroupFile(path, file, '1');
    }),
  ]);
}

/** Resolves when cgroup.events contains the line. The kernel reports changes to that file through inotify. */
function waitForEvent(path: string, line: string, timeoutMs: number): Promise<void> {
  const file = join(path, 'cgroup.events');
  const hasEvent = (): boolean => readCgroupFile(path, 'cgroup.events').split('\n').includes(line);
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
      () => finish(new CgroupTimeoutError(`cgroup ${path} did not reach "${line}" within ${timeoutMs} ms`)),
      timeoutMs,
    );
    // Also poll, in case the watch misses a change.
    const poll = setInterval(check, 20);
    setImmediate(check);
  });
}
