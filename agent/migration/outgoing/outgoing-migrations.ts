// The source's half of a move up to the commit: freezes and dumps a unit and sends its images to the target.
// What becomes of the frozen unit is in source-outcome.ts.
import { setTimeout as pause } from 'node:timers/promises';
import {
  parseWantedMode,
  ok,
  type DataEndpoint__Output,
  type EndRequest__Output,
  type Outcome,
  type TargetFiles__Output,
  type Result,
  type Step,
  type MoveMode,
  type UnitDescription,
  type UnitRef,
  type UnitRef__Output,
  type UserRights__Output,
} from '../../../proto';
import { cannotMigrate, failure, refuse, refused } from '../../../proto/errors';
import type { ModeChoice } from '../../../scheduler/transfer/move-mode';
import type { CriuWorker } from '../../criu/worker';
import type { NodeProcess } from '../../linux/process-table';
import { isToService } from '../../linux/sockets';
import type { Machine } from '../../units/machine';
import { connectSender } from '../data-link';
import { runDump } from './dump';
import { takeEnvironments } from './environments';
import type { SourceOutcome } from './source-outcome';
import { leaveUndecided, type FrozenUnit, type FrozenUnits } from './frozen-units';
import { beginFreezing, freezeUnit, frozenMembers, whyNotFrozen } from './freeze-unit';
import { modeOf, otherMode, type Mover } from '../choose-mode';
import { pagesId } from '../../native/native-link';
import { endMember } from '../../units/end-member';
import { headsUnit } from '../../units/nested-units';
import { roomOf } from '../../units/unit-room';
import { hasClosedFiles } from '../../preflight/closed-files';
import { endRounds, lookAhead, referToRounds, sendAhead, spareCopied } from './precopy';
import { expectLocks, goingLocks, handLocks, HomeAnswer, keepingLocks } from './file-locks';
import { handSockets, leaveLog } from './hand-sockets';
import { heldSentence, type UnitInspector } from './unit-inspector';
import { beginSending, finishSending, lazyMembers } from './send-images';
import { setSocketsAside } from './socket-files';
import { readSocketOptions } from '../socket-options';
import { StepTimer } from '../../daemon/step-timer';
import { writeUnitFiles } from '../unit-manifest';
import { WarmWorkers } from '../../criu/warm-workers';
import { readWaits } from './thread-waits';

const DETACH_LIMIT_MS = 10_000;
const MOST_PATIENCE_MS = 3000; // its home waits for 5 s

/**
 * A unit that was dumped and sent: as it was found when it was frozen, what that took, and which way its
 * memory goes.
 */
export interface Dumped {
  readonly description: UnitDescription;
  readonly steps: Required<Step>[];
  readonly mode: MoveMode;
  readonly modeReason: string;
}

/** Where a unit goes and how, as the home asks for it. */
export interface OutgoingMigration {
  readonly target: number;
  /** The one it will have there. */
  readonly incarnation: number;
  readonly mode: string;
  readonly data: DataEndpoint__Output;
  /** How the target has its home's files; null: as this node has them, or it is the home. */
  readonly files: TargetFiles__Output | null;
  /** It will have its home's network there. */
  readonly network: boolean;
}

export class OutgoingMigrations {
  private readonly warm: WarmWorkers;

  constructor(
    private readonly agent: Machine,
    private readonly frozen: FrozenUnits,
    private readonly unitInspector: UnitInspector,
    private readonly sourceOutcome: SourceOutcome,
  ) {
    this.warm = new WarmWorkers(agent, (pid) => roomOf(agent, agent.table.byPid(pid)));
  }

  /** A move of this unit is being prepared: makes ready what can be before it is frozen. */
  expect(pid: number): void {
    const root = this.agent.table.byPid(pid);
    // one CRIU for a unit, not one for each of its processes: the home may be anybody's machine
    if (root !== undefined && headsUnit(this.agent, root)) this.warm.expect(pid, root.place === 'guest');
  }

  /** The move was not made. */
  forget(pid: number): void {
    this.warm.drop(pid);
  }

  /** As `endMember`, but not while CRIU works on its unit: it would give up and take others along (SIGTRAP). */
  async end(request: EndRequest__Output): Promise<Outcome> {
    const { dumped } = this.frozen.get(request.unit?.pid ?? 0) ?? {};
    await Promise.race([dumped, pause(MOST_PATIENCE_MS, undefined, { ref: false })]);
    return endMember(this.agent, request);
  }

  /**
   * Freezes, dumps and sends the unit. On any failure it goes on as before; on success it stays frozen until
   * somebody decides.
   */
  async dump(
    ref: UnitRef__Output,
    { target, incarnation, mode, data, files, network }: OutgoingMigration,
  ): Promise<Result<Dumped>> {
    const isClosed = await this.isClosed(ref.pid);
    const stepTimer = new StepTimer(this.agent.peers.self.id);
    this.agent.table.refreshRan();
    const root = this.agent.table.byPid(ref.pid);
    if (root === undefined) return refuse('process-exited', { pid: ref.pid });
    const obstacle = whyNotFrozen(this.agent, this.frozen, ref, root);
    if (obstacle !== undefined) return { ok: false, error: obstacle };
    const wanted = parseWantedMode(mode);
    if (!wanted.ok) return wanted;
    const members = this.agent.table.unitOf(root);
    const mover: Mover = { root, members, target, wanted: wanted.value, noLazy: data.noLazy, isClosed };
    const chosen = modeOf(this.agent, mover);
    if (!chosen.ok) return chosen;
    let unit: FrozenUnit | undefined;
    try {
      unit = beginFreezing(this.agent, this.frozen, ref, root, {
        id: pagesId({ ...ref, incarnation }),
        target,
        ...data,
      });
      expectLocks(this.agent, root);
      unit.pages = await connectSender(this.agent, unit.record.data);
      stepTimer.end('connect');
      const way = await this.prepareMemory(unit, mover, { ...ref, incarnation }, chosen.value, stepTimer);
      const dumped = await this.dumpFrozen(unit, mover, ref, { files, network }, way.mode, stepTimer);
      if (dumped.ok) leaveUndecided(unit);
      else this.sourceOutcome.release(unit);
      return dumped.ok
        ? ok({ description: dumped.value, steps: stepTimer.list, mode: way.mode, modeReason: way.reason })
        : dumped;
    } catch (error) {
      if (unit !== undefined) this.sourceOutcome.release(unit);
      return { ok: false, error: failure(`freezing or dumping ${ref.pid} failed`, error) };
    } finally {
      // What is handed over later than the home decides where its sockets are would stay so.
      await unit?.handing?.catch(() => undefined);
      endRounds(unit);
    }
  }

  // In a room CRIU has the rights of its user anyway.
  private isClosed(pid: number): Promise<boolean> {
    const { files, table } = this.agent;
    table.refreshRan();
    const root = table.byPid(pid);
    return root === undefined || roomOf(this.agent, root) !== undefined
      ? Promise.resolve(false)
      : hasClosedFiles(files, table.unitOf(root));
  }

  // What cannot be sent ahead goes another way: the unit has lost nothing by the attempt.
  private async prepareMemory(
    unit: FrozenUnit,
    mover: Mover,
    arriving: UnitRef,
    chosen: ModeChoice,
    stepTimer: StepTimer,
  ): Promise<ModeChoice> {
    const { root } = mover;
    const leaver = { frozen: this.frozen, unit, root, arriving, skipFile: this.warm.skipFile(root.pid) };
    let way = chosen;
    if (chosen.mode === 'precopy') {
      const ahead = await sendAhead(this.agent, leaver, stepTimer);
      if (ahead.isWorthIt) return { ...chosen, reason: `${chosen.reason}; ${ahead.reason}` };
      way = otherMode(this.agent, mover, ahead.reason);
    }
    await lookAhead(this.agent, leaver, stepTimer);
    return way;
  }

  private async dumpFrozen(
    unit: FrozenUnit,
    { root, noLazy, target, isClosed }: Mover,
    ref: UnitRef__Output,
    { files, network }: Pick<OutgoingMigration, 'files' | 'network'>,
    mode: MoveMode,
    stepTimer: StepTimer,
  ): Promise<Result<UnitDescription>> {
    const environments = await takeEnvironments(this.agent, this.frozen, unit, root, goingLocks(files));
    const home = new HomeAnswer(this.agent, root);
    const findLock = await keepingLocks(this.agent, root, files, home);
    await freezeUnit(this.agent, this.frozen, unit, root, stepTimer, findLock);
    home.prepare(); // while the unit is looked over
    const spared = spareCopied(unit);
    const held = this.whyHeld(unit, root);
    if (held !== undefined) return held;
    const draining = this.drain(unit);
    const facts = await this.unitInspector.facts(root, {
      ignoresLock: goingLocks(files),
      isServed: files !== null,
      keepsNetwork: network,
    });
    if (facts.reason !== undefined) return refused(cannotMigrate(ref.pid, root.stat.comm, facts.reason));
    await leaveLog(this.agent, facts);
    const locks = await handLocks(this.agent, root, facts, ref, target, environments, home);
    const handing = handSockets(this.agent, root, facts, ref);
    handing.catch(() => undefined); // awaited when CRIU is done
    unit.handing = handing;
    const waits = await readWaits(
      this.agent,
      facts.members.map((member) => member.hostPid),
    );
    const lazy = noLazy === '' ? lazyMembers(facts, mode) : [];
    this.frozen.write(unit, {
      members: frozenMembers(facts, lazy),
      channels: facts.channels,
      follows: mode === 'postcopy' && lazy.length > 0,
    });
    const { awayUnits, nativeDirectory } = this.agent;
    if (unit.record.native) await awayUnits.appended.hold(nativeDirectory, unit.record, unit.appends);
    stepTimer.end('examine');
    const streams = await draining;
    if (streams !== undefined) stepTimer.end('drain');
    await this.agent.failpoints.pass('source-frozen');
    const criu = this.criuFor(unit, root, isClosed ? facts.user : null);
    await beginSending(unit);
    unit.waits = { threads: waits, atMs: performance.now() };
    const areSameFiles = files !== null || roomOf(this.agent, root) !== undefined;
    const { elsewhere, going } = facts;
    const services = new Set(facts.sockets.filter(isToService).map(({ inode }) => inode));
    const { taken } = locks;
    const found = { waits, isLazy: lazy.length > 0, areSameFiles, elsewhere, going, locks: taken, services };
    await spared;
    const dumping = this.warm.withSkipped(ref.pid, lazy, () =>
      runDump(this.frozen, unit, root, criu, found, stepTimer),
    );
    dumping.catch(() => undefined); // awaited below, unless describing fails first
    const description = {
      ...(await this.unitInspector.description(ref, root, facts)), // while CRIU works
      locks: [...locks.given],
      options: await readSocketOptions(this.agent, facts),
    };
    const refusal = await dumping;
    if (refusal !== undefined) return { ok: false, error: refusal };
    await referToRounds(unit);
    const heldSince = this.whyHeld(unit, root);
    if (heldSince !== undefined) return heldSince;
    await handing;
    await setSocketsAside(this.agent, this.frozen, unit, facts.listening);
    writeUnitFiles(unit.directory, description, { mode, lazy, ahead: unit.ahead }, streams);
    stepTimer.end('images');
    const unsent = await finishSending(this.agent, unit);
    stepTimer.end('send');
    return unsent === undefined ? ok(description) : { ok: false, error: unsent };
  }

  // What somebody has frozen meanwhile shall not run elsewhere.
  private whyHeld(unit: FrozenUnit, { pid, stat: { comm } }: NodeProcess): Result<never> | undefined {
    return this.frozen.isHeld(unit) ? refused(heldSentence(pid, comm)) : undefined;
  }

  // `user`: whose rights it takes, if root may not look at the unit's files.
  private criuFor(
    { record, freezeCgroup: freezer }: FrozenUnit,
    root: NodeProcess,
    user: UserRights__Output | null,
  ): CriuWorker {
    const isGuest = root.place === 'guest';
    const room = record.native ? roomOf(this.agent, root) : undefined; // it is frozen in a cgroup of its own
    if (user === null && room === undefined) return this.warm.take(record.pid, isGuest);
    return this.warm.takeUsers(record.pid, isGuest, { user, ...room, freezer });
  }

  // Begun at once, so that it goes on while the unit is looked over. Whoever gives up lets the streams go on.
  private drain(unit: FrozenUnit): Promise<Buffer | undefined> {
    if (unit.record.native) return Promise.resolve(undefined);
    const draining =
      this.agent.bodies.get(unit.record.pid)?.detach(DETACH_LIMIT_MS) ?? Promise.resolve(undefined);
    draining.catch(() => undefined); // awaited when the unit has been looked over
    return draining;
  }
}
