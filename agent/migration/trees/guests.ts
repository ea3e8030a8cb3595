// The bodies this node runs for others (and its own that came home): their records, shims and cgroups.
import { EventEmitter } from 'node:events';
import { join } from 'node:path';
import { Guest } from './guest';
import type { CgroupLimits } from '../../platform/linux/cgroup-limits';
import { Cgroups } from '../../platform/linux/cgroups';
import { FRAME } from '../../platform/native/frames';
import type { Journal, Logger } from '../../platform/daemon/log';
import { attempt } from '../../platform/linux/proc/proc';
import { pagesId, waitForClose, type NativeLink } from '../../platform/native/native-link';
import type { NativeSockets } from '../../platform/native/native-sockets';
import type { TreeRef } from '../protocol/types';
import { RecordStore, type GuestRecord } from '../../platform/daemon/record-store';

const EMPTY_POLL_INTERVAL_MS = 100; // after the last process of a body ended, its cgroup and shim go within this
const PID_SPACE_SIZE = 2 ** 22; // of processes: records of what was left behind have keys above

/** What is known of a process by the cgroup it is in: its body, or one that has left it here. */
export type EnclosingGuest = Pick<Guest, 'record' | 'isSuspended'> & Partial<Pick<Guest, 'detachedSinceMs'>>;

interface GuestsEvents {
  changed: [];
  /** All processes of the body of this PID have ended. */
  ended: [pid: number];
}

export class Guests extends EventEmitter<GuestsEvents> {
  private readonly guests = new Map<number, Guest>();
  private readonly leftBehind = new Map<string, EnclosingGuest>();
  private readonly recordStore: RecordStore<GuestRecord>;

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
   * Finds the shims of an earlier agent again. One that is gone took its body's streams along: the body is
   * ended.
   */
  async adopt(
    adoptSandbox: (record: GuestRecord) => Promise<void>,
    onPaused: (record: GuestRecord, shim: NativeLink) => Promise<void>,
    onRunning: (record: GuestRecord, shim: NativeLink) => Promise<void>,
  ): Promise<void> {
    for (const record of this.recordStore.readAll()) {
      if (record.generation < 0) {
        await adoptSandbox(record).catch(() => undefined); // without it they have no files
        this.trackLeftBehind(record);
        continue;
      }
      try {
        const shim = await this.sockets.open('shim', pagesId(record), { tries: 1 });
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
   * The incarnations that have a record here, as `pid.incarnation`: everything else below `bodies/` belongs
   * to nobody.
   */
  recordedNames(): Set<string> {
    return new Set(this.recordStore.readAll().map((record) => `${record.pid}.${record.generation}`));
  }

  /** The data connections of bodies that have a record here. */
  dataLinkIds(): string[] {
    return this.recordStore.readAll().map(pagesId);
  }

  /** Kills and removes all of one incarnation that was never allowed to run. */
  async erase(pid: number, generation: number): Promise<void> {
    if (this.isPopulated({ pid, generation })) await Cgroups.kill(this.cgroupOf({ pid, generation }));
    if (this.guests.get(pid) === undefined && this.recordedNames().has(`${pid}.${generation}`))
      this.recordStore.remove(pid);
    this.removeCgroup({ pid, generation });
  }

  /** The record of a body that is held, so that a restarted agent finds its shim and asks the home. */
  writePaused(record: GuestRecord): void {
    this.recordStore.write(record.pid, { ...record, isPaused: true });
  }

  /** Takes a body over from the moment it is allowed to run. Its record is on disk when this returns. */
  add(record: GuestRecord, shim: NativeLink): Guest {
    this.recordStore.write(record.pid, record);
    const guest = new Guest(record, shim);
    this.guests.set(record.pid, guest);
    guest.on('lost', (reason) => {
      this.journal.add('error', `${record.pid} (${record.comm}) was killed: ${reason}`);
      this.guests.delete(record.pid);
      guest.close(); // the home joins again and hears that there is no such body
      this.destroy(record).catch((error: unknown) =>
        this.log.error({ pid: record.pid, error: String(error) }, 'cleanup failed'),
      );
    });
    this.emit('changed');
    return guest;
  }

  /** All memory of a body is here. */
  markMemoryComplete(pid: number, generation: number): void {
    const guest = this.guests.get(pid);
    if (guest?.record.generation !== generation || guest.record.postcopySource === undefined) return;
    const { postcopySource: _memoryFrom, ...record } = guest.record;
    guest.record = record;
    this.recordStore.write(pid, record);
  }

  get(pid: number): Guest | undefined {
    return this.guests.get(pid);
  }

  all(): Guest[] {
    return [...this.guests.values()];
  }

  /** What is known of all guest processes, those included that were left behind. */
  allWithLeftBehind(): EnclosingGuest[] {
    return [...this.guests.values(), ...this.leftBehind.values()];
  }

  /** The body a guest process belongs to, by the name of its cgroup (`bodies/<pid>.<incarnation>/...`). */
  ofCgroup(name: string | undefined): EnclosingGuest | undefined {
    const [, guestName = '', pid] = /^guests\/((\d+)\.[^/]*)/.exec(name ?? '') ?? [];
    return this.leftBehind.get(guestName) ?? this.guests.get(Number(pid));
  }

  /**
   * The home for whose answer a process of a guest stands still: it is frozen by this agent, or by its shim, whose lease
   * is over. Undefined: it does not.
   */
  awaitedHome(outerPid: number): number | undefined {
    const name = this.cgroups.nameOf(outerPid);
    const guest = this.ofCgroup(name);
    const isSuspendedNow =
      guest?.isSuspended === true ||
      (guest?.detachedSinceMs !== undefined && Cgroups.isFrozenItself(this.cgroups.path(name ?? '')));
    return isSuspendedNow ? guest?.record.home : undefined;
  }

  /**
   * A body has moved on, its `members` alone. What else is in its cgroup they have started here, and are no parents
   * of any more, such as a daemon: that goes on, as it would have at home.
   */
  leaveBehind(
    { pid, generation }: Pick<GuestRecord, 'pid' | 'generation'>,
    migratedPids: readonly number[],
  ): void {
    const name = `guests/${pid}.${generation}`;
    const guest = this.guests.get(pid);
    const strays = this.cgroups.pidsBelow(name).filter((outerPid) => !migratedPids.includes(outerPid));
    if (strays.length === 0 || migratedPids.length === 0 || guest === undefined) return;
    const { isSuspended: _isSuspended, postcopySource: _memory, ...record } = guest.record;
    const leftRecord = { ...record, generation: -generation };
    this.recordStore.write(keyOf(leftRecord), leftRecord); // before anybody is in its cgroup
    if (leftRecord.limits !== undefined)
      this.cgroups.enableAccounting(`guests/${pid}.${-generation}`, leftRecord.limits);
    for (const outerPid of strays) {
      const suffix = this.cgroups.nameOf(outerPid)?.slice(name.length) ?? ''; // by which its capabilities are known
      Cgroups.tryAdd(this.cgroups.make(`guests/${pid}.${-generation}${suffix}`), outerPid);
    }
    if (leftRecord.limits !== undefined)
      this.cgroups.applyLimits(`guests/${pid}.${-generation}`, leftRecord.limits);
    this.trackLeftBehind(leftRecord);
  }

  // Until the last of them has ended.
  private trackLeftBehind(record: GuestRecord): void {
    const name = `${record.pid}.${record.generation}`;
    this.leftBehind.set(name, { record, isSuspended: false });
    if (this.isPopulated(record))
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
   * Nothing of that incarnation is left here: shim, record and cgroup go. `isKept`: it is frozen for its
   * memory, and the shim stays with it (`leaveShim`).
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

  /** What was kept for its memory is gone. */
  async dismissShim(ref: TreeRef): Promise<void> {
    // it may have been killed
    const shim = await this.sockets.open('shim', pagesId(ref), { tries: 1 }).catch(() => undefined);
    if (shim === undefined) return;
    shim.send(FRAME.quit);
    await waitForClose(shim); // it hears nothing from a connection that is closed by then
    shim.close();
  }

  /** Its home says what it may use by now. False: it does not run here. */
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
   * The root's deputy is gone. Children that outlived the root go on; the rest follows when the last one has
   * ended.
   */
  endWhenEmpty(guest: Guest): void {
    if (this.guests.get(guest.record.pid) !== guest) return;
    const isNew = guest.record.rootEnded !== true;
    guest.record = { ...guest.record, rootEnded: true };
    if (this.isPopulated(guest.record)) {
      if (isNew) attempt(() => this.recordStore.write(guest.record.pid, guest.record)); // the disk may be full
      return void setTimeout(() => this.endWhenEmpty(guest), EMPTY_POLL_INTERVAL_MS).unref();
    }
    this.forget(guest.record.pid, guest.record.generation);
    this.emit('ended', guest.record.pid);
  }

  /**
   * Nothing of a body runs any more until `goOn`. Noted before, so that the next agent does not let it run
   * either.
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

  /** Its home says that it runs here: ends what `standStill` began, if it did. */
  resume(guest: Guest): void {
    if (!guest.isSuspended) return;
    const { isSuspended: _isSuspended, ...record } = guest.record;
    Cgroups.thaw(this.cgroupOf(record));
    guest.record = record;
    this.recordStore.write(record.pid, record);
    this.journal.add('note', `${record.pid} (${record.comm}) resumed: its home node is reachable again`);
  }

  /** Ends a body that nobody stands for any more: every process of it is killed. */
  async kill(guest: Guest, reason: string): Promise<void> {
    this.journal.add('error', `${guest.record.pid} (${guest.record.comm}) was killed: ${reason}`);
    this.guests.delete(guest.record.pid);
    await this.destroy(guest.record);
    guest.dismissShim();
  }

  private async destroy(record: GuestRecord): Promise<void> {
    const path = this.cgroupOf(record);
    if (this.isPopulated(record)) await Cgroups.kill(path);
    this.recordStore.remove(record.pid);
    this.removeCgroup(record);
    this.emit('changed');
    this.emit('ended', record.pid);
  }

  /** Whether any process of the body is left, children that outlived the root included. */
  isPopulated(record: Pick<GuestRecord, 'pid' | 'generation'>): boolean {
    return this.outerPidsOf(record).length > 0;
  }

  /** All its processes, by their PIDs here. */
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
