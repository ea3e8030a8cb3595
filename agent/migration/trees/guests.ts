// The registry of the guests on this node, with their records on disk, their shims and their cgroups. A guest
// is a process tree that has migrated to this node, including a tree that has returned to its home node. The
// shim is the guest's parent process. The PID and the generation together identify one stay of one tree.
//
// A guest that migrates onward may leave processes behind, such as a daemon. The record of those processes
// has the negated generation.
import { EventEmitter } from 'node:events';
import { join } from 'node:path';
import { Guest, type HelperCheck } from './guest';
import { describeKill, watchRunning } from './job-kills';
import type { CgroupLimits } from '../../platform/linux/cgroup-limits';
import { Cgroups } from '../../platform/linux/cgroups';
import { FRAME } from '../../platform/wire/frames';
import type { Journal, Logger } from '../../platform/daemon/log';
import { attempt } from '../../platform/linux/proc/proc';
import { pagesId, waitForClose, type NativeLink } from '../../platform/native/native-link';
import type { NativeSockets } from '../../platform/native/native-sockets';
import type { TreeRef } from '../protocol/types';
import { RecordStore, type GuestRecord } from '../../platform/daemon/record-store';
import { identifyProcesses, type StartedProcess } from '../../platform/linux/proc/process-ref';
import {
  addUsage,
  NO_USAGE,
  PeakSampler,
  readCgroupUsage,
  UNKNOWN_USAGE,
  type Usage,
} from '../../platform/linux/resource-usage';
import { unlessOutOfDescriptors } from '../../platform/linux/proc/read-text';

const EMPTY_POLL_INTERVAL_MS = 100; // how often to check whether a guest's last process has exited
const KILL_MEMORY_MS = 600_000; // a home node that takes longer to reconnect has given up the job
const PID_SPACE_SIZE = 2 ** 22; // record keys for left-behind processes lie above all PIDs

/**
 * The guest that owns a process's cgroup: either a current guest, or a former guest that left the process
 * behind.
 */
export type EnclosingGuest = Pick<Guest, 'record' | 'isSuspended'> & Partial<Pick<Guest, 'detachedSinceMs'>>;

interface GuestsEvents {
  changed: [];
  /** All processes of the guest with this PID have ended. */
  ended: [pid: number];
  /** These processes are obsolete copies after a commit or a rollback. Their death is not an exit of the program. */
  discarding: [outerPids: readonly number[]];
}

/** The guests on this node, by the PID of the tree's root. */
export class Guests extends EventEmitter<GuestsEvents> {
  private readonly guests = new Map<number, Guest>();
  private readonly leftBehind = new Map<string, EnclosingGuest>();
  private readonly peakSamplers = new Map<Guest, PeakSampler>();
  private readonly recordStore: RecordStore<GuestRecord>;
  /** How recently killed jobs were killed, by `pid.generation`. */
  private readonly recentKills = new Map<string, string>();
  /** Set by the root agent. */
  nodeId = 0;
  /** Set by the root agent. */
  findHelperFailure: HelperCheck = () => undefined;

  constructor(
    stateDirectory: string,
    private readonly sockets: NativeSockets,
    private readonly cgroups: Cgroups,
    private readonly journal: Journal,
    private readonly log: Logger,
  ) {
    super();
    this.recordStore = new RecordStore(join(stateDirectory, 'guests'), 'agent');
  }

  /**
   * Reconnects to the shims that an earlier agent started. A guest whose shim is gone has lost its streams,
   * and is killed.
   */
  async adopt(
    adoptSandbox: (record: GuestRecord) => Promise<void>,
    onPaused: (record: GuestRecord, shim: NativeLink) => Promise<void>,
    onRunning: (record: GuestRecord, shim: NativeLink) => Promise<void>,
  ): Promise<void> {
    for (const record of this.recordStore.readAll()) {
      if (record.generation < 0) {
        await adoptSandbox(record).catch(() => undefined); // without the sandbox, the processes have no files
        this.trackLeftBehind(record);
        continue;
      }
      try {
        const shim = await this.sockets.find('shim', pagesId(record));
        if (shim === undefined) throw new Error('the shim is not listening');
        await adoptSandbox(record);
        if (record.isPaused) await onPaused(record, shim);
        else {
          const guest = this.add(record, shim);
          await onRunning(record, shim);
          if (record.rootEnded === true) this.endWhenEmpty(guest);
        }
      } catch {
        this.journal.add(
          'error',
          `the shim of ${record.pid} (${record.comm}) exited: killing the remaining processes`,
        );
        await this.destroy(record);
      }
    }
  }

  /**
   * Returns the cgroup names (`pid.generation`) of all recorded guests. Any other cgroup below `guests/` is a
   * leftover.
   */
  recordedNames(): Set<string> {
    return new Set(Array.from(this.recordStore.each(), (record) => `${record.pid}.${record.generation}`));
  }

  /** Returns the IDs of the memory-transfer connections of all recorded guests. */
  dataLinkIds(): string[] {
    return Array.from(this.recordStore.each(), pagesId);
  }

  /**
   * Kills a generation that is not registered as a guest, and removes its record and cgroup. A killed process
   * that waits for a file system can outlast the call, but never runs again. The cgroup is then removed later.
   */
  async erase(pid: number, generation: number): Promise<void> {
    if (this.isPopulated({ pid, generation }))
      await Cgroups.kill(this.cgroupOf({ pid, generation })).catch((error: unknown) =>
        this.log.warn({ pid, error: String(error) }, 'a killed guest has not exited yet'),
      );
    if (this.guests.get(pid) === undefined && this.recordStore.get(pid)?.generation === generation)
      this.recordStore.remove(pid);
    this.removeCgroupWhenEmpty({ pid, generation });
  }

  private removeCgroupWhenEmpty(tree: Pick<GuestRecord, 'pid' | 'generation'>): void {
    if (unlessOutOfDescriptors(() => Cgroups.isPopulated(this.cgroupOf(tree))) === false)
      return this.removeCgroup(tree);
    setTimeout(() => this.removeCgroupWhenEmpty(tree), EMPTY_POLL_INTERVAL_MS).unref();
  }

  /**
   * Records a guest that is restored but paused, so that a restarted agent finds the shim and asks the home
   * node for the outcome.
   */
  writePaused(record: GuestRecord): void {
    this.recordStore.write(record.pid, { ...record, isPaused: true });
  }

  /** Registers a guest that is now allowed to run. The record is on disk when the method returns. */
  add(record: GuestRecord, shim: NativeLink): Guest {
    this.recordStore.write(record.pid, record);
    const guest = new Guest(record, shim, this.findHelperFailure, {
      isRootRunning: watchRunning(() => Cgroups.pidsInSubtree(this.cgroupOf(record)), record.pid),
      describeKill: (current, status) => describeKill(status, current, current.home === this.nodeId),
    });
    this.guests.set(record.pid, guest);
    this.peakSamplers.set(guest, new PeakSampler(() => this.pidsToSample(guest)));
    guest.on('lost', (reason) => {
      this.journal.add('error', `${record.pid} (${record.comm}) was killed: ${reason}`);
      this.guests.delete(record.pid);
      guest.close(); // the home node reconnects and learns that the guest is gone
      this.destroy(record).catch((error: unknown) =>
        this.log.error({ pid: record.pid, error: String(error) }, 'cleanup failed'),
      );
    });
    const kill = (reason: string): void =>
      void this.kill(guest, reason).catch((error: unknown) =>
        this.log.error({ pid: record.pid, error: String(error) }, 'cleanup failed'),
      );
    guest.on('restartable', () => {
      if (this.guests.get(record.pid) === guest)
        attempt(() => this.recordStore.write(record.pid, guest.record)); // the disk may be full
    });
    guest.on('broken', kill);
    guest.on('killed', (how) => {
      const name = `${record.pid}.${record.generation}`;
      this.recentKills.set(name, how);
      setTimeout(() => this.recentKills.delete(name), KILL_MEMORY_MS).unref();
      kill(how);
    });
    this.emit('changed');
    return guest;
  }

  /** Returns how a job that ran here was killed, or undefined if that generation has ended in another way. */
  killOf({ pid, generation }: Pick<GuestRecord, 'pid' | 'generation'>): string | undefined {
    return this.recentKills.get(`${pid}.${generation}`);
  }

  private pidsToSample(guest: Guest): number[] {
    if (this.guests.get(guest.record.pid) === guest) return this.outerPidsOf(guest.record);
    this.peakSamplers.get(guest)?.stop();
    this.peakSamplers.delete(guest);
    return [];
  }

  /** Returns the totals of all of a tree's stays as a guest, or null if the tree is not a guest here. */
  usageOf(pid: number): Usage | null {
    const guest = this.guests.get(pid);
    if (guest === undefined) return null;
    const sampled = { ...NO_USAGE, peakBytes: this.peakSamplers.get(guest)?.peakBytes ?? 0 };
    return addUsage(
      guest.record.usageBefore ?? NO_USAGE,
      readCgroupUsage(this.cgroupOf(guest.record)),
      sampled,
      { ...NO_USAGE, peakBytes: guest.exitPeakBytes },
    );
  }

  /** Records that a guest's usage omits a descendant, which has left this node as a tree of its own. */
  markUsagePartial(pid: number): void {
    const guest = this.guests.get(pid);
    if (guest === undefined || guest.record.usageBefore?.isPartial === true) return;
    guest.record = {
      ...guest.record,
      usageBefore: addUsage(guest.record.usageBefore ?? NO_USAGE, UNKNOWN_USAGE),
    };
    this.recordStore.write(pid, guest.record);
  }

  /** Kills the guests of a sandbox that cannot continue after one of the sandbox's helpers has exited. */
  onHelperExit(sandboxId: string): void {
    for (const guest of this.all()) if (guest.record.sandbox?.id === sandboxId) guest.checkHelpers();
  }

  /**
   * Records that post-copy has delivered all of a guest's memory, and lowers the memory limit that was raised
   * for post-copy.
   */
  markMemoryComplete(pid: number, generation: number): void {
    const guest = this.guests.get(pid);
    if (guest?.record.generation !== generation || guest.record.postcopySource === undefined) return;
    guest.completePostcopy();
    const { record } = guest;
    this.recordStore.write(pid, record);
    if (record.limits !== undefined) this.cgroups.applyLimits(`guests/${pid}.${generation}`, record.limits);
  }

  get(pid: number): Guest | undefined {
    return this.guests.get(pid);
  }

  all(): Guest[] {
    return [...this.guests.values()];
  }

  /** Returns all guests, including the groups of processes that former guests left behind. */
  allWithLeftBehind(): EnclosingGuest[] {
    return [...this.guests.values(), ...this.leftBehind.values()];
  }

  /** Returns the guest that owns a cgroup, given the cgroup's name (`guests/<pid>.<generation>/...`). */
  ofCgroup(name: string | undefined): EnclosingGuest | undefined {
    const [, guestName = '', pid] = /^guests\/((\d+)\.[^/]*)/.exec(name ?? '') ?? [];
    const guest = this.guests.get(Number(pid));
    return guestName === `${pid}.${guest?.record.generation}` ? guest : this.leftBehind.get(guestName);
  }

  /**
   * Returns the ID of the home node if the process is frozen because that node is unreachable, and undefined
   * otherwise. Either this agent froze the guest, or the shim did when the guest's lease expired.
   */
  awaitedHome(outerPid: number): number | undefined {
    const name = this.cgroups.nameOf(outerPid);
    const guest = this.ofCgroup(name);
    const isSuspendedNow =
      guest?.isSuspended === true ||
      (guest?.detachedSinceMs !== undefined && Cgroups.isFrozenItself(this.cgroups.path(name ?? '')));
    return isSuspendedNow ? guest?.record.home : undefined;
  }

  /** Returns the orphans (descendants whose parents have exited) since the guest's last checkpoint. */
  newOrphansOf(tree: Pick<GuestRecord, 'pid' | 'generation'>, treePids: readonly number[]): StartedProcess[] {
    return this.orphansOf(tree, treePids).filter(({ outerPid }) => !this.cgroups.isOmitted(outerPid));
  }

  /** Returns the processes in a guest's cgroup that are not among `treePids`, the outer PIDs of its tree. */
  private orphansOf(
    { pid, generation }: Pick<GuestRecord, 'pid' | 'generation'>,
    treePids: readonly number[],
  ): StartedProcess[] {
    return identifyProcesses(
      this.cgroups
        .pidsBelow(`guests/${pid}.${generation}`)
        .filter((outerPid) => !treePids.includes(outerPid)),
    );
  }

  /**
   * Separates the remaining processes of a guest from `treePids`, which are about to end on this node. The
   * remaining processes, such as a daemon, were started by the guest but are no longer its descendants. They
   * continue to run, as they would have on the home node.
   */
  leaveBehind(
    { pid, generation }: Pick<GuestRecord, 'pid' | 'generation'>,
    treePids: readonly number[],
  ): void {
    const name = `guests/${pid}.${generation}`;
    const guest = this.guests.get(pid);
    const strays = this.orphansOf({ pid, generation }, treePids);
    if (strays.length === 0 || treePids.length === 0 || guest === undefined) return;
    const { isSuspended: _isSuspended, postcopySource: _memory, ...record } = guest.record;
    // Each visit can leave a record, so the record omits the long lists.
    const emptied = { channels: [], openDirectories: [], codeAddresses: [] };
    const leftRecord = { ...record, ...emptied, generation: -generation };
    this.recordStore.write(keyOf(leftRecord), leftRecord); // write the record before populating the cgroup
    if (this.cgroups.isIdleGuest(name)) this.cgroups.markIdle(`guests/${pid}.${-generation}`);
    if (leftRecord.limits !== undefined)
      this.cgroups.enableAccounting(`guests/${pid}.${-generation}`, leftRecord.limits);
    for (const stray of strays) {
      const current = this.cgroups.nameOf(stray.outerPid) ?? '';
      if (!`${current}/`.startsWith(`${name}/`)) continue;
      const suffix = current.slice(name.length); // encodes the process's capabilities
      Cgroups.tryAdd(this.cgroups.make(`guests/${pid}.${-generation}${suffix}`), stray);
    }
    if (leftRecord.limits !== undefined)
      this.cgroups.applyLimits(`guests/${pid}.${-generation}`, leftRecord.limits);
    this.trackLeftBehind(leftRecord);
  }

  // Polls until the last left-behind process has exited, and then cleans up.
  private trackLeftBehind(record: GuestRecord): void {
    const { pid, generation } = record;
    const name = `${pid}.${generation}`;
    this.leftBehind.set(name, { record, isSuspended: false });
    if (unlessOutOfDescriptors(() => this.isPopulated(record)) !== false)
      return void setTimeout(() => this.trackLeftBehind(record), EMPTY_POLL_INTERVAL_MS).unref();
    this.leftBehind.delete(name);
    this.recordStore.remove(keyOf(record));
    this.removeCgroup(record);
    this.emit('changed');
  }

  cgroupOf(record: Pick<GuestRecord, 'pid' | 'generation'>): string {
    return this.cgroups.path(`guests/${record.pid}.${record.generation}`);
  }

  /**
   * Removes the shim, the record and the cgroup of a generation that no longer runs on this node.
   *
   * @param keepsMemory true if the frozen processes still serve their memory for post-copy; the shim then
   *   stays until dismissShim()
   */
  forget(pid: number, generation: number, keepsMemory = false): void {
    const guest = this.guests.get(pid);
    if (guest === undefined || guest.record.generation !== generation) return;
    if (keepsMemory) guest.close();
    else guest.dismissShim();
    this.guests.delete(pid);
    this.recordStore.remove(pid);
    this.removeCgroup(guest.record);
    this.emit('changed');
  }

  /** Tells a shim to exit after the frozen processes that served post-copy are gone. */
  async dismissShim(ref: TreeRef): Promise<void> {
    // The shim may already have been killed.
    const shim = await this.sockets.find('shim', pagesId(ref));
    if (shim === undefined) return;
    shim.send(FRAME.quit);
    await waitForClose(shim); // the shim would miss the frame if the connection closed first
    shim.close();
  }

  /**
   * Applies new resource limits from the guest's home node. Returns false if that generation does not run
   * here.
   */
  setLimits({ pid, generation }: Pick<TreeRef, 'pid' | 'generation'>, limits: CgroupLimits): boolean {
    const guest = this.guests.get(pid);
    if (guest?.record.generation !== generation) return false;
    guest.record = { ...guest.record, limits };
    this.recordStore.write(pid, guest.record);
    this.cgroups.enableAccounting(`guests/${pid}.${generation}`, limits);
    this.cgroups.applyLimits(`guests/${pid}.${generation}`, limits);
    return true;
  }

  /**
   * Handles the end of the guest's root process, as reported by the home node. Surviving children keep
   * running. The guest is removed after the last child has exited and the last deputy has ended, because a
   * child's deputy may still have output to receive or to write.
   */
  endWhenEmpty(guest: Guest): void {
    if (this.guests.get(guest.record.pid) !== guest) return;
    const isNew = guest.record.rootEnded !== true;
    guest.record = { ...guest.record, rootEnded: true };
    const isEmpty = unlessOutOfDescriptors(() => this.isPopulated(guest.record)) === false;
    if (isEmpty && guest.record.deputiesEnded === true) {
      this.forget(guest.record.pid, guest.record.generation);
      return void this.emit('ended', guest.record.pid);
    }
    if (isNew) attempt(() => this.recordStore.write(guest.record.pid, guest.record)); // the disk may be full
    setTimeout(() => {
      if (isEmpty) guest.relinkRemainingDeputies(); // the deputies have had one interval to end
      this.endWhenEmpty(guest);
    }, EMPTY_POLL_INTERVAL_MS).unref();
  }

  /** Records that the home node has no deputy of the guest left; see `endWhenEmpty`. */
  markDeputiesEnded(guest: Guest): void {
    guest.record = { ...guest.record, deputiesEnded: true };
    if (guest.record.rootEnded === true)
      attempt(() => this.recordStore.write(guest.record.pid, guest.record));
  }

  /**
   * Freezes a guest until resume() is called. The record is written first, so that a restarted agent also
   * keeps the guest frozen.
   */
  async suspend(guest: Guest, reason: string): Promise<void> {
    const { pid, comm } = guest.record;
    if (!guest.isSuspended) {
      this.journal.add('note', `${pid} (${comm}) was suspended: ${reason}`);
      guest.record = { ...guest.record, isSuspended: true };
      this.recordStore.write(pid, guest.record);
    }
    await Cgroups.freeze(this.cgroupOf(guest.record));
  }

  /** Thaws a suspended guest, after the home node has confirmed that the guest belongs on this node. */
  resume(guest: Guest): void {
    if (!guest.isSuspended) return;
    const { isSuspended: _isSuspended, ...record } = guest.record;
    Cgroups.thaw(this.cgroupOf(record));
    guest.record = record;
    this.recordStore.write(record.pid, record);
    this.journal.add('note', `${record.pid} (${record.comm}) resumed: its home node is reachable again`);
  }

  /**
   * Kills all processes of a guest that cannot continue, or that its home node no longer represents. A home node
   * that reconnects learns that the guest is gone.
   */
  async kill(guest: Guest, reason: string): Promise<void> {
    this.journal.add('error', `${guest.record.pid} (${guest.record.comm}) was killed: ${reason}`);
    this.guests.delete(guest.record.pid);
    await this.destroy(guest.record);
    guest.dismissShim();
  }

  /** Kills every guest of a home node, and every process that those guests left behind. */
  async killAllOf(home: number, reason: string): Promise<void> {
    const isOfHome = ({ record }: EnclosingGuest): boolean => record.home === home;
    await Promise.all([
      ...this.all()
        .filter(isOfHome)
        .map((guest) => this.kill(guest, reason)),
      ...[...this.leftBehind.values()]
        .filter(isOfHome)
        .map(({ record }) => Cgroups.kill(this.cgroupOf(record))),
    ]);
  }

  private async destroy(record: GuestRecord): Promise<void> {
    await this.erase(record.pid, record.generation);
    this.emit('changed');
    if (!this.guests.has(record.pid)) this.emit('ended', record.pid);
  }

  /** Returns whether any process of the guest is left, including children that outlived the root. */
  isPopulated(record: Pick<GuestRecord, 'pid' | 'generation'>): boolean {
    return this.outerPidsOf(record).length > 0;
  }

  /** Returns the PIDs of all the guest's processes, in the agent's PID namespace. */
  outerPidsOf({ pid, generation }: Pick<GuestRecord, 'pid' | 'generation'>): number[] {
    return this.cgroups.pidsBelow(`guests/${pid}.${generation}`);
  }

  private removeCgroup({ pid, generation }: Pick<GuestRecord, 'pid' | 'generation'>): void {
    this.cgroups.removeWithChildren(`guests/${pid}.${generation}`);
  }

  close(): void {
    for (const guest of this.guests.values()) guest.close();
  }
}

function keyOf({ pid, generation }: GuestRecord): number {
  return generation < 0 ? pid - PID_SPACE_SIZE * generation : pid;
}
