// The bodies this node runs for others (and its own that came home): their records, shims and cgroups.
import { EventEmitter } from 'node:events';
import { join } from 'node:path';
import { Body } from './body';
import type { CgroupLimits } from '../linux/cgroup-limits';
import { Cgroups } from '../linux/cgroups';
import { FRAME } from '../native/frames';
import type { Journal, Logger } from '../daemon/log';
import { attempt } from '../linux/proc/proc';
import { pagesId, untilEnded, type NativeLink } from '../native/native-link';
import type { NativeSockets } from '../native/native-sockets';
import type { UnitRef } from '../../scheduler/handoff/unit';
import { RecordStore, type BodyRecord } from '../daemon/record-store';

const EMPTY_POLL_MS = 100; // after the last process of a body ended, its cgroup and shim go within this
const NUMBERS = 2 ** 22; // of processes: records of what was left behind have keys above

/** What is known of a process by the cgroup it is in: its body, or one that has left it here. */
export type Around = Pick<Body, 'record' | 'standsStill'> & Partial<Pick<Body, 'detachedSinceMs'>>;

interface BodiesEvents {
  changed: [];
  /** All processes of the body of this PID have ended. */
  ended: [pid: number];
}

export class Bodies extends EventEmitter<BodiesEvents> {
  private readonly bodies = new Map<number, Body>();
  private readonly left = new Map<string, Around>();
  private readonly recordStore: RecordStore<BodyRecord>;

  constructor(
    stateDirectory: string,
    private readonly sockets: NativeSockets,
    private readonly cgroups: Cgroups,
    private readonly journal: Journal,
    private readonly log: Logger,
  ) {
    super();
    this.recordStore = new RecordStore(join(stateDirectory, 'bodies'), 'agent');
  }

  /**
   * Finds the shims of an earlier agent again. One that is gone took its body's streams along: the body is
   * ended.
   */
  async adopt(
    adoptRoom: (record: BodyRecord) => Promise<void>,
    onHeld: (record: BodyRecord, shim: NativeLink) => Promise<void>,
    onRunning: (record: BodyRecord, shim: NativeLink) => Promise<void>,
  ): Promise<void> {
    for (const record of this.recordStore.readAll()) {
      if (record.incarnation < 0) {
        await adoptRoom(record).catch(() => undefined); // without it they have no files
        this.keepLeft(record);
        continue;
      }
      try {
        const shim = await this.sockets.open('shim', pagesId(record), { tries: 1 });
        await adoptRoom(record);
        if (record.held) await onHeld(record, shim);
        else {
          const body = this.add(record, shim);
          await onRunning(record, shim);
          if (record.rootEnded === true) this.endWhenEmpty(body);
        }
      } catch {
        this.journal.add(
          'error',
          `the shim of ${record.pid} (${record.comm}) is gone: ending what is left of it`,
        );
        await this.destroy(record);
      }
    }
  }

  /**
   * The incarnations that have a record here, as `pid.incarnation`: everything else below `bodies/` belongs
   * to nobody.
   */
  recorded(): Set<string> {
    return new Set(this.recordStore.readAll().map((record) => `${record.pid}.${record.incarnation}`));
  }

  /** The data connections of bodies that have a record here. */
  dataLinks(): string[] {
    return this.recordStore.readAll().map(pagesId);
  }

  /** Kills and removes all of one incarnation that was never allowed to run. */
  async erase(pid: number, incarnation: number): Promise<void> {
    if (this.populated({ pid, incarnation })) await Cgroups.kill(this.cgroupOf({ pid, incarnation }));
    if (this.bodies.get(pid) === undefined && this.recorded().has(`${pid}.${incarnation}`))
      this.recordStore.remove(pid);
    this.removeCgroup({ pid, incarnation });
  }

  /** The record of a body that is held, so that a restarted agent finds its shim and asks the home. */
  writeHeld(record: BodyRecord): void {
    this.recordStore.write(record.pid, { ...record, held: true });
  }

  /** Takes a body over from the moment it is allowed to run. Its record is on disk when this returns. */
  add(record: BodyRecord, shim: NativeLink): Body {
    this.recordStore.write(record.pid, record);
    const body = new Body(record, shim);
    this.bodies.set(record.pid, body);
    body.on('lost', (why) => {
      this.journal.add('error', `${record.pid} (${record.comm}) is ended here: ${why}`);
      this.bodies.delete(record.pid);
      body.close(); // the home joins again and hears that there is no such body
      this.destroy(record).catch((error: unknown) =>
        this.log.error({ pid: record.pid, error: String(error) }, 'cannot clean up'),
      );
    });
    this.emit('changed');
    return body;
  }

  /** All memory of a body is here. */
  memoryComplete(pid: number, incarnation: number): void {
    const body = this.bodies.get(pid);
    if (body?.record.incarnation !== incarnation || body.record.memoryFrom === undefined) return;
    const { memoryFrom: _gone, ...record } = body.record;
    body.record = record;
    this.recordStore.write(pid, record);
  }

  get(pid: number): Body | undefined {
    return this.bodies.get(pid);
  }

  all(): Body[] {
    return [...this.bodies.values()];
  }

  /** What is known of all guest processes, those included that were left behind. */
  around(): Around[] {
    return [...this.bodies.values(), ...this.left.values()];
  }

  /** The body a guest process belongs to, by the name of its cgroup (`bodies/<pid>.<incarnation>/...`). */
  ofCgroup(name: string | undefined): Around | undefined {
    const [, whose = '', pid] = /^bodies\/((\d+)\.[^/]*)/.exec(name ?? '') ?? [];
    return this.left.get(whose) ?? this.bodies.get(Number(pid));
  }

  /**
   * The home for whose answer a process of a guest stands still: it is frozen by this agent, or by its shim, whose lease
   * is over. Undefined: it does not.
   */
  awaitedHome(hostPid: number): number | undefined {
    const name = this.cgroups.nameOf(hostPid);
    const body = this.ofCgroup(name);
    const isStill =
      body?.standsStill === true ||
      (body?.detachedSinceMs !== undefined && Cgroups.isFrozenItself(this.cgroups.path(name ?? '')));
    return isStill ? body?.record.home : undefined;
  }

  /**
   * A body has moved on, its `members` alone. What else is in its cgroup they have started here, and are no parents
   * of any more, such as a daemon: that goes on, as it would have at home.
   */
  leaveBehind(
    { pid, incarnation }: Pick<BodyRecord, 'pid' | 'incarnation'>,
    members: readonly number[],
  ): void {
    const name = `bodies/${pid}.${incarnation}`;
    const body = this.bodies.get(pid);
    const others = this.cgroups.membersBelow(name).filter((hostPid) => !members.includes(hostPid));
    if (others.length === 0 || members.length === 0 || body === undefined) return;
    const { standsStill: _still, memoryFrom: _memory, ...record } = body.record;
    const left = { ...record, incarnation: -incarnation };
    this.recordStore.write(keyOf(left), left); // before anybody is in its cgroup
    if (left.limits !== undefined) this.cgroups.count(`bodies/${pid}.${-incarnation}`, left.limits);
    for (const hostPid of others) {
      const own = this.cgroups.nameOf(hostPid)?.slice(name.length) ?? ''; // by which its capabilities are known
      Cgroups.tryAdd(this.cgroups.make(`bodies/${pid}.${-incarnation}${own}`), hostPid);
    }
    if (left.limits !== undefined) this.cgroups.limit(`bodies/${pid}.${-incarnation}`, left.limits);
    this.keepLeft(left);
  }

  // Until the last of them has ended.
  private keepLeft(record: BodyRecord): void {
    const name = `${record.pid}.${record.incarnation}`;
    this.left.set(name, { record, standsStill: false });
    if (this.populated(record)) return void setTimeout(() => this.keepLeft(record), EMPTY_POLL_MS).unref();
    this.left.delete(name);
    this.recordStore.remove(keyOf(record));
    this.removeCgroup(record);
    this.emit('changed');
  }

  cgroupOf(record: Pick<BodyRecord, 'pid' | 'incarnation'>): string {
    return this.cgroups.path(`bodies/${record.pid}.${record.incarnation}`);
  }

  /**
   * Nothing of that incarnation is left here: shim, record and cgroup go. `isKept`: it is frozen for its
   * memory, and the shim stays with it (`leaveShim`).
   */
  forget(pid: number, incarnation: number, isKept = false): void {
    const body = this.bodies.get(pid);
    if (body === undefined || body.record.incarnation !== incarnation) return;
    if (isKept) body.close();
    else body.leave();
    this.bodies.delete(pid);
    this.recordStore.remove(pid);
    this.removeCgroup(body.record);
    this.emit('changed');
  }

  /** What was kept for its memory is gone. */
  async leaveShim(ref: UnitRef): Promise<void> {
    // it may have been killed
    const shim = await this.sockets.open('shim', pagesId(ref), { tries: 1 }).catch(() => undefined);
    if (shim === undefined) return;
    shim.send(FRAME.leave);
    await untilEnded(shim); // it hears nothing from a connection that is closed by then
    shim.close();
  }

  /** Its home says what it may use by now. False: it does not run here. */
  limit({ pid, incarnation }: Pick<UnitRef, 'pid' | 'incarnation'>, limits: CgroupLimits): boolean {
    const body = this.bodies.get(pid);
    if (body?.record.incarnation !== incarnation) return false;
    body.record = { ...body.record, limits };
    this.recordStore.write(pid, body.record);
    this.cgroups.count(`bodies/${pid}.${incarnation}`, limits);
    this.cgroups.limit(`bodies/${pid}.${incarnation}`, limits);
    return true;
  }

  /**
   * The root's deputy is gone. Children that outlived the root go on; the rest follows when the last one has
   * ended.
   */
  endWhenEmpty(body: Body): void {
    if (this.bodies.get(body.record.pid) !== body) return;
    const isNew = body.record.rootEnded !== true;
    body.record = { ...body.record, rootEnded: true };
    if (this.populated(body.record)) {
      if (isNew) attempt(() => this.recordStore.write(body.record.pid, body.record)); // the disk may be full
      return void setTimeout(() => this.endWhenEmpty(body), EMPTY_POLL_MS).unref();
    }
    this.forget(body.record.pid, body.record.incarnation);
    this.emit('ended', body.record.pid);
  }

  /**
   * Nothing of a body runs any more until `goOn`. Noted before, so that the next agent does not let it run
   * either.
   */
  async standStill(body: Body, reason: string): Promise<void> {
    const { pid, comm } = body.record;
    if (!body.standsStill) {
      this.journal.add('note', `${pid} (${comm}) stands still here: ${reason}`);
      body.record = { ...body.record, standsStill: true };
      this.recordStore.write(pid, body.record);
    }
    await Cgroups.freeze(this.cgroupOf(body.record));
  }

  /** Its home says that it runs here: ends what `standStill` began, if it did. */
  goOn(body: Body): void {
    if (!body.standsStill) return;
    const { standsStill: _over, ...record } = body.record;
    Cgroups.thaw(this.cgroupOf(record));
    body.record = record;
    this.recordStore.write(record.pid, record);
    this.journal.add('note', `${record.pid} (${record.comm}) goes on here: its home answers`);
  }

  /** Ends a body that nobody stands for any more: every process of it is killed. */
  async end(body: Body, reason: string): Promise<void> {
    this.journal.add('error', `${body.record.pid} (${body.record.comm}) is ended here: ${reason}`);
    this.bodies.delete(body.record.pid);
    await this.destroy(body.record);
    body.leave();
  }

  private async destroy(record: BodyRecord): Promise<void> {
    const path = this.cgroupOf(record);
    if (this.populated(record)) await Cgroups.kill(path);
    this.recordStore.remove(record.pid);
    this.removeCgroup(record);
    this.emit('changed');
    this.emit('ended', record.pid);
  }

  /** Whether any process of the body is left, children that outlived the root included. */
  populated(record: Pick<BodyRecord, 'pid' | 'incarnation'>): boolean {
    return this.members(record).length > 0;
  }

  /** All its processes, by their PIDs here. */
  members({ pid, incarnation }: Pick<BodyRecord, 'pid' | 'incarnation'>): number[] {
    return this.cgroups.membersBelow(`bodies/${pid}.${incarnation}`);
  }

  private removeCgroup({ pid, incarnation }: Pick<BodyRecord, 'pid' | 'incarnation'>): void {
    this.cgroups.discard(`bodies/${pid}.${incarnation}`);
  }

  close(): void {
    for (const body of this.bodies.values()) body.close();
  }
}

function keyOf({ pid, incarnation }: BodyRecord): number {
  return incarnation < 0 ? pid - NUMBERS * incarnation : pid;
}
