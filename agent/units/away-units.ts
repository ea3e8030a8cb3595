// The home's knowledge of its own units that are away: the record that is the commit point, their deputies,
// who is busy.
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { Location } from '../../proto';
import { locate, mayCommit, sourceToTell, type MovePlan } from '../../scheduler/handoff/home-record';
import { AwayUnit } from './away-unit';
import type { Journal, Logger } from '../daemon/log';
import { describeStatus } from '../native/frames';
import { AppendedFiles } from '../native/open-files';
import type { NativeSockets } from '../native/native-sockets';
import { hasCapability } from '../../proto/capabilities';
import { effectiveSetsFor } from '../../proto/capability-cgroup';
import type { Peers } from '../cluster/peers';
import type { Cgroups } from '../linux/cgroups';
import { RecordStore, type HomeRecord, type SavedRecord } from '../daemon/record-store';

const END_LIMIT_MS = 5000;
const DISCARD_LIMIT_MS = 5000;
const JOB_ENDS_MS = 3000; // from the first of its processes to the last, on a busy machine
const LOOK_MS = 100;

export class AwayUnits {
  private readonly recordStore: RecordStore<HomeRecord>;
  private readonly away = new Map<number, AwayUnit>();
  private readonly busy = new Set<number>();
  /** Those under way, by PID: seen to run, a program may not have its deputy yet, and whoever wants to move it waits. */
  readonly births = new Map<number, Promise<unknown>>();
  /** Those under way, by PID: whoever wants to move the program waits. None of them rejects. */
  readonly saves = new Map<number, Promise<unknown>>();
  /** Of those, by the token of the transfer: what its home notes while the program stands still. */
  readonly marks = new Map<
    string,
    (files: Record<'rewritten' | 'variables', readonly string[]>) => Promise<void>
  >();
  readonly appended = new AppendedFiles(() => this.all());
  /** Has a unit saved now, whose deputies cannot keep more; set by who saves. */
  saveSoon: (pid: number) => void = () => undefined;
  /** Frames in which deputies spoke for others. */
  foreignFrames = 0;

  /** `isOriginal`: whether a member of a committed unit is still frozen, and no deputy yet. */
  constructor(
    stateDirectory: string,
    private readonly sockets: NativeSockets,
    private readonly isOriginal: (pid: number) => boolean,
    private readonly cgroups: Pick<Cgroups, 'isOver' | 'pathOf' | 'recordAt'>,
    private readonly peers: Peers,
    private readonly limits: { readonly host_lost_s: number },
    private readonly journal: Journal,
    private readonly log: Logger,
    /** Whether a unit that has no body any more is begun again; else what stands for it here ends. */
    private readonly isBegunAgain: (unit: AwayUnit, reason: string) => boolean,
  ) {
    // krgrun has to see whether its program's birth was committed, when the agent is not there to say it.
    this.recordStore = new RecordStore(join(stateDirectory, 'homes'), 'power', true);
  }

  /** Reads the records of an earlier agent: from now on `locate` tells the truth. */
  load(): void {
    for (const record of this.recordStore.readAll()) this.track(record);
  }

  /**
   * Finds the deputies of an earlier agent again and joins them to their bodies; a commit that nobody heard
   * of is told.
   */
  async adopt(): Promise<void> {
    await Promise.all(
      this.all().map(async (unit) => {
        if (unit.record.members.length === 0) return this.tellHost(unit);
        void this.tellSource(unit.record);
        return this.join(unit);
      }),
    );
  }

  /** Deputies that came late can be joined now. */
  async deputiesMade(pid: number): Promise<void> {
    await this.away.get(pid)?.connectDeputies(this.isOriginal);
  }

  /** After a commit: deputies and body are joined, which also tells a target to go that has not heard. */
  async join(unit: AwayUnit): Promise<void> {
    await unit.connectDeputies(this.isOriginal);
    if (this.away.get(unit.record.pid) === unit) unit.resume();
  }

  get(pid: number): AwayUnit | undefined {
    return this.away.get(pid);
  }

  all(): AwayUnit[] {
    return [...this.away.values()];
  }

  /** The unit with this member, by its PID. */
  withMember(pid: number): AwayUnit | undefined {
    return this.away.get(pid) ?? this.all().find(({ record }) => record.members.includes(pid));
  }

  /** Name of the node where the body of this deputy runs. */
  nodeNameOf(pid: number): string {
    const unit = this.withMember(pid);
    return unit === undefined ? 'another node' : this.peers.name(unit.record.node);
  }

  /** Where the home says a unit is: the last commit, and whether a move is under way. */
  locate(pid: number): Required<Location> {
    return locate(this.away.get(pid)?.record, this.busy.has(pid));
  }

  /** Whether any unit of this home is being moved. */
  get isMoving(): boolean {
    return this.busy.size > 0;
  }

  /** Takes the unit for one move; false when another move has it. */
  lock(pid: number): boolean {
    if (this.busy.has(pid)) return false;
    this.busy.add(pid);
    return true;
  }

  unlock(pid: number): void {
    this.busy.delete(pid);
  }

  /**
   * THE commit point of a move: when this returns, the unit is where the record says, whoever dies from now
   * on. When it throws, nothing was committed.
   */
  commitMove(move: Pick<MovePlan, 'before' | 'source'>, record: HomeRecord): AwayUnit {
    if (!mayCommit(this.away.get(record.pid)?.record, move))
      throw new Error(`${record.pid} is not what it was when its move began`);
    return this.commit(record);
  }

  /** Puts what is known of a unit on disk. */
  commit(record: HomeRecord): AwayUnit {
    this.recordStore.write(record.pid, record);
    const unit = this.away.get(record.pid);
    if (unit === undefined) return this.track(record);
    unit.record = record;
    return unit;
  }

  /** It is about to be saved: its deputies keep what goes through its streams from now on. */
  beginSaving(pid: number): void {
    const unit = this.away.get(pid);
    if (unit === undefined) return;
    unit.keepStreams(this.holdsOutput(unit) ? 'hold' : 'keep');
    unit.killedBefore = unit.record.killed ?? [];
  }

  private holdsOutput(unit: AwayUnit): boolean {
    const { pid } = unit.record;
    const record = this.cgroups.recordAt(this.cgroups.pathOf(unit.hostPid(pid)));
    return hasCapability(effectiveSetsFor(record, pid)?.effective ?? 0, 'HOLD_OUTPUT');
  }

  /**
   * From now on it can be begun again from this save. `undefined`: it was not saved, and can be from the one before, if
   * there is one. But a program does not wait for a save that cannot be made, for deputies that can keep no more: only
   * where `isHostThere` is false, and nothing runs there.
   */
  endSaving(pid: number, saved: SavedRecord | undefined, isHostThere: boolean): void {
    const unit = this.away.get(pid);
    if (unit === undefined || (saved === undefined && !isHostThere)) return;
    const { saved: before, killed = [], ...record } = unit.record;
    const last = saved ?? (unit.isFull ? undefined : before);
    unit.isFull = false;
    const since = killed.filter((member) => !unit.killedBefore.includes(member));
    if (last !== before)
      this.commit({ ...record, killed: since, ...(last === undefined ? {} : { saved: last }) });
    if (last?.survives === true) unit.keepStreams('saved', last.streams);
    else unit.keepStreams('forget');
    unit.lease();
  }

  /** The host of these units is given up: nobody hears of them from there, though it may be back a moment later. */
  giveUp(units: readonly AwayUnit[]): void {
    for (const unit of units) {
      this.commit({ ...unit.record, givenUp: unit.record.incarnation });
      unit.leaveHost();
    }
  }

  private track(record: HomeRecord): AwayUnit {
    const unit = new AwayUnit(record, this.sockets, this.appended, this.peers, this.limits, this.log);
    this.away.set(record.pid, unit);
    unit.on('ended', (pid, status, withGroup) => {
      this.memberEnded(unit, pid, status, withGroup).catch((error: unknown) =>
        this.log.error({ pid, error: String(error) }, 'cannot end a member'),
      );
    });
    unit.on('foreign', () => this.foreignFrames++);
    unit.once('foreign', (pid) =>
      this.journal.add(
        'error',
        `the deputy of ${pid} spoke for others of ${record.pid} (${record.comm}): its user has tampered with it`,
      ),
    );
    unit.on('full', () => void this.saveFull(unit));
    unit.on('gone', (reason) => this.bodyGone(unit, reason));
    unit.on('leased', () => this.commit({ ...unit.record, leased: unit.record.incarnation }));
    return unit;
  }

  // The save that is being made may have helped, and none can be made where nobody answers.
  private async saveFull(unit: AwayUnit): Promise<void> {
    await this.saves.get(unit.record.pid);
    if (unit.isFull && unit.isJoined) this.saveSoon(unit.record.pid);
  }

  private async memberEnded(
    unit: AwayUnit,
    pid: number,
    status: number | undefined,
    withGroup: boolean,
  ): Promise<void> {
    const { record } = unit;
    if (!record.members.includes(pid)) return;
    const how = status === undefined ? 'was killed at home' : `ended with ${describeStatus(status)}`;
    if (!unit.isLost && (pid === record.pid || status === undefined))
      this.journal.add('note', `${pid} (${record.comm}) on ${this.peers.name(record.node)} ${how}`);
    const left = withoutMember(record, pid, status, withGroup);
    this.commit(left);
    await this.tellHost(unit);
    const isBySignal = withGroup || isOfSignal(status);
    if (isBySignal && left.members.length === 0) await this.endJob(unit, record, pid);
  }

  // What ends a service, a session or a batch job ends all that is in its cgroup; its user could end his own alone.
  private async endJob(
    { places }: AwayUnit,
    { visited, pid, incarnation }: HomeRecord,
    member: number,
  ): Promise<void> {
    const { cgroup, user } = places.get(member) ?? {};
    if (cgroup === undefined) return;
    for (const untilMs = performance.now() + JOB_ENDS_MS; !this.cgroups.isOver(cgroup); await pause(LOOK_MS))
      if (performance.now() > untilMs) return;
    const end = { unit: { pid, incarnation }, member, group: true, job: true, user };
    const untilMs = performance.now() + this.limits.host_lost_s * 1000;
    const tell = async (node: number): Promise<void> => {
      while (!(await this.peers.ask(node, 'End', end, END_LIMIT_MS)).ok && performance.now() < untilMs)
        await pause(END_LIMIT_MS);
    };
    // also where it was before: what it has started there goes on
    await Promise.allSettled([...new Set(visited)].map(tell));
  }

  // A host that cannot be told now is told later, or ends the whole unit when it asks: the record goes with
  // the last deputy.
  private async tellHost(unit: AwayUnit): Promise<void> {
    for (const member of unit.record.untold ?? []) {
      const { node, pid, incarnation, killedGroups } = unit.record;
      const end = { unit: { pid, incarnation }, member, group: killedGroups?.includes(member) === true };
      const told = await this.peers.ask(node, 'End', end, END_LIMIT_MS);
      const { record } = unit;
      if (told.ok && record.incarnation === incarnation && this.away.get(pid) === unit)
        this.commit({ ...record, untold: record.untold?.filter((other) => other !== member) ?? [] });
    }
    if (unit.record.members.length === 0) this.forget(unit);
  }

  /**
   * What time does to units that are away: deputies that came late are joined, hosts that answer again hear
   * who ended, hosts that do not are given up. Periodic.
   */
  async check(nowMs: number): Promise<void> {
    for (const unit of this.all()) {
      unit.giveUpLost(nowMs);
      void unit.connectDeputies(this.isOriginal); // who has become one since it was looked for last
      if (unit.isJoined && (unit.record.untold?.length ?? 0) > 0) await this.tellHost(unit);
    }
  }

  // The node the unit came from may still hold a frozen copy, whose end the earlier agent had no time to
  // tell.
  private async tellSource({ pid, incarnation, node, visited }: HomeRecord): Promise<void> {
    const source = sourceToTell(node, visited);
    if (source === undefined) return;
    await this.peers.ask(source, 'Discard', { pid, incarnation: incarnation - 1 }, DISCARD_LIMIT_MS);
  }

  // The host has no such body (any more): what stood for it here ends as if it had been killed.
  private bodyGone(unit: AwayUnit, reason: string): void {
    if (unit.isLost || this.isBegunAgain(unit, reason)) return;
    unit.isLost = true;
    if (unit.record.members.length > 0)
      this.journal.add(
        'error',
        `${unit.record.pid} (${unit.record.comm}) is lost on ${this.peers.name(unit.record.node)}: ${reason}`,
      );
    for (const pid of unit.record.members) {
      try {
        process.kill(unit.hostPid(pid), 'SIGKILL');
      } catch {
        // it has ended already
      }
      unit.endUnlinked(pid);
    }
    if (unit.record.members.length === 0) this.forget(unit);
  }

  private forget(unit: AwayUnit): void {
    unit.close();
    if (this.away.get(unit.record.pid) !== unit) return;
    this.away.delete(unit.record.pid);
    this.recordStore.remove(unit.record.pid);
  }

  close(): void {
    for (const unit of this.away.values()) unit.close();
  }
}

// `status`: undefined: it was killed here.
function withoutMember(
  record: HomeRecord,
  pid: number,
  status: number | undefined,
  withGroup: boolean,
): HomeRecord {
  const { members, untold = [], killed = [], killedGroups = [] } = record;
  return {
    ...record,
    members: members.filter((member) => member !== pid),
    untold: [...untold, pid],
    killed: status === undefined ? [...killed, pid] : killed,
    killedGroups: withGroup ? [...killedGroups, pid] : killedGroups,
  };
}

// By a status of wait(2).
function isOfSignal(status = 0): boolean {
  return (status & 0x7f) !== 0;
}
