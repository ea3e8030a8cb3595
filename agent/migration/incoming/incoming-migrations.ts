// The target's half of moves: every unit on its way to this node, from Prepare until it runs or is undone.
// What the home has decided is asked of it when nothing is heard.
import { removeOwnDirectory } from '../../daemon/own-directory';
import { join } from 'node:path';
import {
  homeNode,
  ok,
  type DataEndpoint,
  type Result,
  type PrepareReply,
  type PrepareRequest__Output,
  type Refusal,
  type Step,
  type UnitDescription__Output,
  type UnitRef__Output,
} from '../../../proto';
import { cannotAccept, failure, refuse, refused, withContext, refusal } from '../../../proto/errors';
import { acceptArrival } from '../../../scheduler/rules/admission';
import { isMeant, judgeGo, judgePrepare } from '../../../scheduler/handoff/target-copy';
import type { SchedulerState } from '../../../scheduler/state/state';
import { handFiles } from '../../criu/image-entrusted';
import { handLockedFiles } from '../../criu/image-locks';
import { noLazyReason } from '../../criu/kernel-settings';
import { KeyedMutex } from '../../daemon/keyed-mutex';
import type { BodyRecord } from '../../daemon/record-store';
import { laterOffsets, NO_CLOCKS, offsetsFrom } from '../../linux/proc/clocks';
import { readMemory } from '../../linux/proc/machine';
import { FRAME } from '../../native/frames';
import { pagesId, type NativeLink } from '../../native/native-link';
import { Pages } from '../../native/pages-link';
import { closedTo } from '../../preflight/file-identity';
import type { Machine } from '../../units/machine';
import type { PostcopyClient } from '../../units/postcopy-client';
import { checkFrozen } from './arrival-checks';
import { findFiles, type ArrivalFiles } from './arrival-files';
import { ArrivalMemory } from './arrival-memory';
import { askHome } from './ask-home';
import { fromHost } from '../host-word';
import {
  enterPhase,
  isDecided,
  notExpected,
  notHeld,
  pendingRef,
  type ArrivedImages,
  type Expected,
  type Held,
  type IncomingUnit,
  type Restoring,
} from './incoming-unit';
import { imagesArrived, listenForData } from './receive-images';
import { restoreHeld, startEarly, stillHeld } from './restore';
import { undoArrival } from './undo-arrival';

const GO_LIMIT_MS = 10_000;
// the node it comes from and this one hear at the same time that all memory is across
const OLD_COPY_LIMIT_MS = 3000;
const DOUBT_MS = 2000; // how often the home is asked what became of the move

/** What this node kept of units that left it, and that come back. */
interface OldCopies {
  gone(pid: number, limitMs: number): Promise<void>;
}

/** The scheduler of this node (Balancer), which judges whether units may come and counts those that do. */
interface ArrivalScheduler {
  readonly view: SchedulerState;
  arriving(pid: number, from: number | undefined): void;
  arrived(pid: number, isHere: boolean): void;
}

export class IncomingMigrations {
  private readonly units = new Map<number, IncomingUnit>();
  private readonly arrivalMemory = new ArrivalMemory();
  private readonly preparing = new KeyedMutex();

  /** `scheduler` is a function, since the scheduler itself asks what is expected here. */
  constructor(
    private readonly agent: Machine,
    private readonly memory: PostcopyClient,
    private readonly oldCopies: OldCopies,
    private readonly scheduler: () => ArrivalScheduler,
  ) {}

  /**
   * Promises a unit a place: checks all that can be checked without the images, reserves PIDs and memory, and
   * waits for the data. Refuses when there is no room, or something is missing here.
   */
  async prepare(request: PrepareRequest__Output): Promise<Result<PrepareReply>> {
    const { description } = request;
    const ref = description?.unit ?? null;
    if (description === null || ref === null) return refuse('request-without-tree');
    const { pid } = ref;
    const full = this.checkMemory('claim', pid, description.rssBytes);
    if (full !== undefined) return { ok: false, error: full };
    // a home that gave up waiting asks anew
    const prepared: Result<PrepareReply> = await this.preparing
      .runExclusive(pid, async (): Promise<Result<PrepareReply>> => {
        const place = await this.checkPlace(request, description, ref);
        if (!place.ok) return place;
        if (place.value === 'wants-files') return ok({ wantsFiles: true });
        const data = await this.expectUnit(request, description, ref, place.value);
        const { room, shared } = place.value;
        const served = room?.hasFiles === true ? { files: { shared: [...shared] } } : {};
        return data.ok ? ok({ data: data.value, ...served, network: room?.hasNetwork === true }) : data;
      })
      .catch((error: unknown) => ({ ok: false, error: failure('the agent failed', error) }) as const);
    if (prepared.ok && prepared.value.wantsFiles !== true)
      this.scheduler().arriving(pid, request.limitRunnable > 0 ? request.source : undefined);
    if (!this.units.has(pid)) this.arrivalMemory.release(pid);
    await this.agent.failpoints.pass('target-prepared');
    return prepared;
  }

  /** Whether `prepare` would take it; nothing is promised, and its home's files are not fetched. */
  async consider(request: PrepareRequest__Output): Promise<Result<PrepareReply>> {
    const { description, files } = request;
    const pid = description?.unit?.pid;
    if (description === null || pid === undefined) return refuse('request-without-tree');
    const full = this.checkMemory('whyFull', pid, description.rssBytes);
    if (full !== undefined) return { ok: false, error: full };
    const welcome = this.welcome(request, description, pid);
    if (!welcome.ok) return welcome;
    const place = await this.findPlace(pid, description, files && { ...files, port: 0 });
    return place.ok ? ok({ wantsFiles: place.value === 'wants-files' }) : place;
  }

  private checkMemory(how: 'claim' | 'whyFull', pid: number, rssBytes: number): Refusal | undefined {
    const { config, peers } = this.agent;
    const mostBytes = (config.limits.arriving_percent / 100) * readMemory().totalBytes;
    const full = this.arrivalMemory[how]({ pid, rssBytes }, mostBytes, this.memory.missingBytes);
    return full && cannotAccept(peers.self.name, pid, full);
  }

  private welcome(
    { limitRunnable, source, files, program }: PrepareRequest__Output,
    description: UnitDescription__Output,
    pid: number,
  ): Result<undefined> {
    const { view } = this.scheduler();
    // What root runs on this very machine, with its files, is no guest: it is what the machine was emptied for.
    const isUpkeep =
      view.admission === 'draining' && program.length > 0 && files === null && description.user === null;
    const limit = limitRunnable > 0 ? limitRunnable : undefined;
    return isUpkeep ? ok(undefined) : acceptArrival(view, limit, pid, source);
  }

  // Where it will find its files, or why it is not taken. An earlier attempt to bring it here, and what was left here
  // when it went, are gone afterwards.
  private async checkPlace(
    request: PrepareRequest__Output,
    description: UnitDescription__Output,
    { pid, move }: UnitRef__Output,
  ): Promise<Result<ArrivalFiles | 'wants-files'>> {
    const { name } = this.agent.peers.self;
    const { incarnation, files } = request;
    const welcome = this.welcome(request, description, pid);
    if (!welcome.ok) return welcome;
    const earlier = this.units.get(pid);
    if (judgePrepare(earlier, { pid, incarnation, move }) === 'stale')
      return refuse('already-incoming', { pid, node: name });
    if (earlier !== undefined) await this.undo(earlier);
    await this.oldCopies.gone(pid, OLD_COPY_LIMIT_MS);
    return this.findPlace(pid, description, files);
  }

  private async findPlace(
    pid: number,
    description: UnitDescription__Output,
    files: PrepareRequest__Output['files'],
  ): Promise<Result<ArrivalFiles | 'wants-files'>> {
    const place = await findFiles(this.agent, description, files);
    if (place.ok) return place;
    return refused(cannotAccept(this.agent.peers.self.name, pid, place.error));
  }

  private async expectUnit(
    { incarnation, nmigs, source, program, files }: PrepareRequest__Output,
    description: UnitDescription__Output,
    { pid, move }: UnitRef__Output,
    { entrusted, room }: ArrivalFiles,
  ): Promise<Result<DataEndpoint>> {
    const directory = this.directoryOf(pid, incarnation);
    removeOwnDirectory(directory);
    const members = description.members.map((member) => member.pid);
    const unit = { pid, incarnation, move, nmigs, source, directory, members };
    const clockOffsets = offsetsFrom(description.clocks ?? NO_CLOCKS);
    const filesOf = files === null || files.home === 0 ? undefined : files.home;
    const plan = {
      ...{ pid, incarnation, move, directory, description, program: undefined },
      ...{ clockOffsets, room, filesOf, isFromHost: !this.agent.peers.isBelieved(source) },
    };
    if (program.length > 0) {
      const expected = { name: 'expected', plan: { ...plan, program }, entrusted, early: undefined } as const;
      const born = this.add({ ...unit, pages: undefined, phase: expected });
      this.restore(born, expected, { description, mode: 'copy', lazy: [] }); // nothing else will come
      return ok({ port: 0, token: '', noLazy: '' });
    }
    const { pages, port, token } = await listenForData(this.agent, unit, source, directory);
    const early = this.agent.failpoints.replaces('criu-restore') ? undefined : startEarly(this.agent, plan);
    const expected = this.add({ ...unit, pages, phase: { name: 'expected', plan, entrusted, early } });
    // terminals of its own must have their numbers here before it is frozen
    const planned = (description.terminals?.own.length ?? 0) > 0 ? await early : undefined;
    if (planned === undefined || planned.ok)
      return ok({ port, token, noLazy: noLazyReason(this.agent.peers.self.name, description.user !== null) });
    await this.undo(expected);
    return planned;
  }

  private add(unit: IncomingUnit): IncomingUnit {
    this.units.set(unit.pid, unit);
    this.watchDoubt(unit);
    return unit;
  }

  private directoryOf(pid: number, incarnation: number): string {
    return join(this.agent.config.paths.run, 'images', `${pid}.${incarnation}.in`);
  }

  private find(ref: UnitRef__Output): IncomingUnit | undefined {
    const unit = this.units.get(ref.pid);
    return unit !== undefined && isMeant(pendingRef(unit), ref) ? unit : undefined;
  }

  /** Where memory of a unit that is sent ahead goes; a refusal when it was not announced. */
  accept(ref: UnitRef__Output): string | Refusal {
    return this.find(ref)?.directory ?? notExpected(this.agent.peers.self.name, ref.pid);
  }

  /**
   * Resolves when the images of a unit are here, and has them restored; with a refusal when it was not
   * announced.
   */
  async arrived(ref: UnitRef__Output): Promise<Refusal | undefined> {
    const unit = this.find(ref);
    if (unit === undefined) return notExpected(this.agent.peers.self.name, ref.pid);
    const images = await imagesArrived(unit);
    await this.agent.failpoints.pass('target-arrived');
    // it may have been given up meanwhile, or this is said twice
    if (unit.phase.name === 'expected') this.restore(unit, unit.phase, images);
    return undefined;
  }

  private restore(unit: IncomingUnit, expected: Expected, images: ArrivedImages): void {
    const { plan, early } = expected;
    const { isFromHost = false } = plan;
    // they go on during a move; if it was too quick for that, another shim is needed
    const frozenOffsets = offsetsFrom(images.description.clocks ?? NO_CLOCKS);
    const clockOffsets = laterOffsets(plan.clockOffsets, frozenOffsets);
    const restoring: Restoring = {
      name: 'restoring',
      plan: {
        ...plan,
        ...images,
        description: isFromHost ? fromHost(images.description, plan.description) : images.description,
        clockOffsets,
      },
      early,
      shim: undefined,
      outcome: Promise.resolve().then(() => this.hold(unit, restoring, expected)),
    };
    unit.members = images.description.members.map(({ pid }) => pid);
    enterPhase(unit, restoring);
  }

  // Why it cannot be held its home hears when it asks.
  private async hold(
    unit: IncomingUnit,
    restoring: Restoring,
    { plan, entrusted }: Expected,
  ): Promise<Refusal | undefined> {
    try {
      const hasOwnFiles = plan.room?.hasFiles !== true;
      const frozen = restoring.plan.description;
      const later = await checkFrozen(this.agent, plan.description, frozen, hasOwnFiles);
      if (!later.ok) return later.error;
      const opened = [...entrusted, ...later.value];
      const foreign = plan.isFromHost === true ? opened.find(({ use }) => use !== 'cwd') : undefined;
      if (foreign !== undefined) return withContext(`${unit.pid} cannot migrate`, closedTo(foreign));
      const handed = [
        ...handFiles(unit.directory, opened),
        ...handLockedFiles(unit.directory, frozen.locks, this.agent.homeLocks.addressFor(unit.pid)),
      ];
      const refusal = await restoreHeld(this.agent, unit, restoring, handed);
      if (unit.phase.name === 'held') this.watchShim(unit, unit.phase);
      return refusal;
    } catch (error) {
      return this.restoreFailed(unit.pid, error);
    }
  }

  private restoreFailed(pid: number, error: unknown): Refusal {
    return failure(`restoring ${pid} on ${this.agent.peers.self.name} failed`, error);
  }

  /**
   * Resolves when the body is complete and held, with what restoring it took; or with why that failed, and
   * nothing of it is left.
   */
  async awaitHeld(ref: UnitRef__Output): Promise<Result<Required<Step>[]>> {
    const unit = this.find(ref);
    if (unit === undefined) return { ok: false, error: notHeld(this.agent.peers.self.name, ref.pid) };
    const refusal = await this.untilHeld(unit).catch((error: unknown) => this.restoreFailed(ref.pid, error));
    if (refusal === undefined) return ok(unit.phase.name === 'held' ? unit.phase.steps : []);
    await this.undo(unit);
    return { ok: false, error: refusal };
  }

  private async untilHeld(unit: IncomingUnit): Promise<Refusal | undefined> {
    await this.agent.failpoints.pass('target-restoring');
    const refusal = unit.phase.name === 'restoring' ? await unit.phase.outcome : undefined;
    if (refusal !== undefined) return refusal;
    await this.agent.failpoints.pass('target-held');
    return stillHeld(this.agent.peers.self.name, unit);
  }

  /** Why a body that was held is not any more; undefined: it is, and its home may commit. */
  async stillHeld(ref: UnitRef__Output): Promise<Refusal | undefined> {
    const unit = this.find(ref);
    const { name } = this.agent.peers.self;
    return unit === undefined ? notHeld(name, ref.pid) : stillHeld(name, unit);
  }

  // A held body whose shim or CRIU dies can never run: the home hears so when it asks for the last time
  // before the commit.
  private watchShim(unit: IncomingUnit, held: Held): void {
    const { journal, log, peers } = this.agent;
    const end = (): void => {
      if (unit.phase !== held) return;
      journal.add('error', `${unit.pid} (${held.record.comm}) died while it was held on ${peers.self.name}`);
      this.undo(unit).catch((error: unknown) =>
        log.error({ pid: unit.pid, error: String(error) }, 'cannot clean up'),
      );
    };
    held.shim.on('close', end).on('frame', ({ type }) => {
      if (type === FRAME.failed) end();
    });
  }

  /** A shim found by a restarted agent that still holds its body. */
  async adoptHeld(record: BodyRecord, shim: NativeLink): Promise<void> {
    const { pid, incarnation, move, nmigs, members, memoryFrom: source = 0 } = record;
    const pages = await Pages.find(this.agent, 'fetch', pagesId(record));
    const directory = this.directoryOf(pid, incarnation);
    const phase: Held = { name: 'held', shim, record, steps: [] };
    const unit = this.add({ pid, incarnation, move, nmigs, source, directory, members, pages, phase });
    this.watchShim(unit, phase);
  }

  /**
   * A shim whose body was allowed to run: the agent may have died before it said so. Said twice it does no
   * harm.
   */
  async adoptRunning(record: BodyRecord, shim: NativeLink): Promise<void> {
    await this.memory.adopt(record);
    const directory = this.directoryOf(record.pid, record.incarnation);
    const tidy = (): void => removeOwnDirectory(directory);
    shim.expect([FRAME.running], GO_LIMIT_MS).then(tidy, tidy);
    shim.send(FRAME.go);
  }

  private watchDoubt(unit: IncomingUnit): void {
    clearTimeout(unit.doubtTimer);
    unit.doubtTimer = setTimeout(() => {
      this.resolveDoubt(unit).catch((error: unknown) => {
        this.agent.log.error({ pid: unit.pid, error: String(error) }, 'cannot resolve doubt');
        this.watchDoubt(unit);
      });
    }, DOUBT_MS);
  }

  private async resolveDoubt(unit: IncomingUnit): Promise<void> {
    if (isDecided(unit)) return;
    const verdict = await askHome(this.agent, unit);
    if (isDecided(unit)) return; // meanwhile
    const { pid, incarnation } = unit;
    if (verdict === 'go') await this.go({ pid, incarnation, move: 0 });
    else if (verdict === 'abort') await this.undo(unit);
    else this.watchDoubt(unit);
  }

  /** Whether a place is made here for units, or was promised to some that do not run yet. */
  get isExpecting(): boolean {
    return this.units.size > 0 || this.preparing.isBusy;
  }

  /** A unit that was promised a place here and does not run yet. */
  expected(pid: number): IncomingUnit | undefined {
    return this.units.get(pid);
  }

  /**
   * Why a held body is not running yet, when that is out of the ordinary; undefined while its move goes its
   * way.
   */
  troubleOf(pid: number): string | undefined {
    const unit = this.unitOf(pid);
    return unit?.silentSinceMs === undefined
      ? undefined
      : `held until its home ${this.agent.peers.name(homeNode(unit.pid) ?? 0)} says whether its move was made`;
  }

  /** Whether a process is left out of listings: it arrives here, and is still listed where it comes from. */
  hides(pid: number): boolean {
    return this.unitOf(pid) !== undefined && this.troubleOf(pid) === undefined;
  }

  // Members are restored under their own PIDs; each belongs to one arriving unit at most.
  private unitOf(pid: number): IncomingUnit | undefined {
    return [...this.units.values()].find(({ members }) => members.includes(pid));
  }

  /** What `go` would do. */
  judgeGo(ref: UnitRef__Output): ReturnType<typeof judgeGo> {
    const unit = this.units.get(ref.pid);
    return judgeGo(
      this.agent.bodies.get(ref.pid)?.record.incarnation,
      unit === undefined ? undefined : pendingRef(unit),
      ref,
    );
  }

  /** After the commit: the body runs. Asked again for one that runs already, it says yes again. */
  async go(ref: UnitRef__Output): Promise<Refusal | undefined> {
    const verdict = this.judgeGo(ref);
    if (verdict === 'runs') return undefined;
    const unit = this.find(ref);
    if (verdict === 'not-held' || unit?.phase.name !== 'held')
      return refusal('not-paused-on-target', { pid: ref.pid, node: this.agent.peers.self.name });
    const { shim, record } = unit.phase;
    clearTimeout(unit.doubtTimer);
    this.agent.bodies.add({ ...record, held: false }, shim);
    enterPhase(unit, { name: 'running' });
    this.units.delete(ref.pid);
    this.memory.take(record, unit.pages);
    try {
      await this.agent.failpoints.pass('target-going');
      const running = shim.expect([FRAME.running], GO_LIMIT_MS);
      shim.send(FRAME.go);
      await running;
      this.forgetRestorer(record);
      this.settle(ref.pid, true);
      await this.agent.failpoints.pass('target-running');
    } finally {
      removeOwnDirectory(unit.directory);
    }
    return undefined;
  }

  // While they were restored the members were CRIU's, and so root's.
  private forgetRestorer({ members }: BodyRecord): void {
    const { table } = this.agent;
    for (const { pid, place, hostPid } of table.all())
      if (place === 'guest' && members.includes(pid)) table.forget(hostPid);
  }

  /** Before the commit: whatever arrived is removed, and nothing of it ever ran. */
  async abort(ref: UnitRef__Output): Promise<void> {
    const unit = this.find(ref);
    if (unit !== undefined) await this.undo(unit);
  }

  private async undo(unit: IncomingUnit): Promise<void> {
    const { phase } = unit;
    if (phase.name === 'running') return;
    if (phase.name === 'undoing') return phase.undone;
    clearTimeout(unit.doubtTimer);
    const isReplaced = (): boolean =>
      (this.units.get(unit.pid) ?? unit) !== unit ||
      this.agent.bodies.get(unit.pid)?.record.incarnation === unit.incarnation;
    const undone = undoArrival(this.agent, unit, phase, isReplaced).then(() => {
      this.settle(unit.pid, false);
      if (this.units.get(unit.pid) === unit) this.units.delete(unit.pid);
    });
    enterPhase(unit, { name: 'undoing', undone });
    return undone;
  }

  // It runs here, or will not come.
  private settle(pid: number, isHere: boolean): void {
    this.arrivalMemory.release(pid);
    this.scheduler().arrived(pid, isHere);
  }
}
