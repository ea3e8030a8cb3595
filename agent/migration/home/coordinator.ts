// Coordinates the moves of the units that were born here, whoever asked: finds the target, lets a unit make one
// move at a time, and writes down what came of it.
import { homeNode, ok, type MigrateRequest__Output, type MoveUnderWay, type Result } from '../../../proto';
import { failure, formatRefusal, refuse } from '../../../proto/errors';
import { nextMoveNumber, planMove, type MovePlan } from '../../../scheduler/handoff/home-record';
import type { ClusterNode } from '../../cluster/member-names';
import { moveId } from '../../daemon/log';
import type { HomeRecord, SavedRecord } from '../../daemon/record-store';
import { StepTimer } from '../../daemon/step-timer';
import { SYSTEM_ACTOR } from '../../native/may-signal';
import type { Machine } from '../../units/machine';
import { journalLine, notMoved, type Moved } from '../../units/move-metrics';
import { RunningUnit } from './move-source';
import { SavedUnit } from './saved-unit';
import { UnitMove, type Originals } from './unit-move';

const MEMORY_LIMIT_MS = 300_000;
const KRGS_OWN = {
  actor: SYSTEM_ACTOR,
  mode: 'copy',
  automatic: false,
  limitRunnable: 0,
  waitMemory: false,
  waitsForFiles: false,
  nodeFiles: false,
  nodeNetwork: false,
};

/** Chooses a target for `balance`; undefined when no node is better. */
export type Chooser = (pid: number) => Promise<ClusterNode | undefined>;

interface UnderWay {
  readonly source: number;
  readonly target: number;
  readonly done: Promise<Result<Moved>>;
}

export class Coordinator {
  private lastMove = 0;
  private readonly underWay = new Map<number, UnderWay>(); // by PID

  constructor(
    private readonly agent: Machine,
    private readonly originals: Originals,
    private readonly choose: Chooser,
  ) {}

  /** Moves a unit of this home. Resolves with where it is, or with the sentence why it stayed. */
  async migrate(request: MigrateRequest__Output): Promise<Result<Moved>> {
    const target = await this.resolve(request);
    if (!target.ok) return target;
    const { pid } = request;
    await this.agent.awayUnits.births.get(pid);
    await this.agent.awayUnits.saves.get(pid);
    const done = (await this.joinMove(pid, target.value)) ?? (await this.moveAlone(request, target.value));
    return done.ok && request.waitMemory && done.value.mode === 'postcopy'
      ? ok(await this.withMemory(pid, done.value))
      : done;
  }

  // Whoever has it moved there already, it is where it shall be then. Undefined: it is not.
  private async joinMove(pid: number, { id }: ClusterNode): Promise<Result<Moved> | undefined> {
    const underWay = this.underWay.get(pid);
    const done = underWay?.target === id ? await underWay.done : undefined;
    return done?.ok === true ? done : undefined;
  }

  /**
   * Begins a unit of this home again on this node, from its last save: the node where it ran has died, and nothing of
   * it runs any more.
   */
  beginAgain(pid: number, target: ClusterNode, reason: string): Promise<Result<Moved>> {
    const request = { ...KRGS_OWN, pid, reason, target: target.name };
    return this.moveAlone(request, target, this.agent.awayUnits.get(pid)?.record.saved);
  }

  private async moveAlone(
    request: MigrateRequest__Output,
    target: ClusterNode,
    saved?: SavedRecord,
  ): Promise<Result<Moved>> {
    const { pid } = request;
    const { awayUnits, peers } = this.agent;
    const source = awayUnits.get(pid)?.record.node ?? peers.self.id;
    if (!awayUnits.lock(pid)) return refuse('migration-in-progress', { pid });
    const done = this.moveLocked(request, target, saved).finally(() => {
      this.underWay.delete(pid);
      awayUnits.unlock(pid);
    });
    this.underWay.set(pid, { source, target: target.id, done });
    return done;
  }

  /** The moves of units of this home that are being made. */
  moves(): MoveUnderWay[] {
    return [...this.underWay].map(([pid, { source, target }]) => ({ pid, source, target }));
  }

  /** The node that is meant by a target. */
  async resolve(request: MigrateRequest__Output): Promise<Result<ClusterNode>> {
    if (homeNode(request.pid) !== this.agent.peers.self.id)
      return refuse('wrong-home-node', { pid: request.pid, node: this.agent.peers.self.name });
    if (request.target === 'home') return ok(this.agent.peers.self);
    if (request.target !== 'balance') return this.agent.peers.find(request.target);
    const chosen = await this.choose(request.pid);
    return chosen === undefined ? refuse('no-better-node', { pid: request.pid }) : ok(chosen);
  }

  private async moveLocked(
    request: MigrateRequest__Output,
    target: ClusterNode,
    saved: SavedRecord | undefined,
  ): Promise<Result<Moved>> {
    const { pid } = request;
    const { awayUnits, peers, figures, homeStays } = this.agent;
    this.lastMove = nextMoveNumber(this.lastMove, Date.now(), Math.random());
    const old = awayUnits.get(pid)?.record;
    const plan = planMove(peers.self.id, old, { pid, target: target.id, move: this.lastMove });
    const done =
      plan.source === target.id && saved === undefined
        ? this.stay(pid, target)
        : await this.move(request, plan, target, old, saved);
    figures.note(done);
    if (done.ok && request.waitsForFiles) homeStays.begin(pid, performance.now());
    this.report(request, plan, target, done);
    return done;
  }

  private async move(
    request: MigrateRequest__Output,
    plan: MovePlan,
    target: ClusterNode,
    old: HomeRecord | undefined,
    saved: SavedRecord | undefined,
  ): Promise<Result<Moved>> {
    const { pid, move } = plan.before;
    const source =
      saved === undefined ? new RunningUnit(this.agent, plan) : new SavedUnit(this.agent, plan, saved);
    const text = `${pid} is to go to ${target.name} (${request.reason})`;
    this.agent.log.info({ pid, move: moveId(move), target: target.name }, text);
    try {
      return ok(await new UnitMove(this.agent, this.originals, plan, source, target, old, request).run());
    } catch (error) {
      return { ok: false, error: failure(`moving ${pid} failed`, error) };
    }
  }

  // Whatever forbids moves, it need not be asked: nothing moves.
  private stay(pid: number, target: ClusterNode): Result<Moved> {
    const { awayUnits, table } = this.agent;
    table.refreshRan();
    return awayUnits.get(pid) !== undefined || table.byPid(pid) !== undefined
      ? ok(notMoved(target.id))
      : refuse('process-not-on-node', { pid, node: target.name });
  }

  private report(
    { pid, reason }: MigrateRequest__Output,
    { source, before }: MovePlan,
    target: ClusterNode,
    done: Result<Moved>,
  ): void {
    const { awayUnits, journal } = this.agent;
    const comm = awayUnits.get(pid)?.record.comm ?? 'process';
    if (!done.ok) {
      const why = `(${reason}): ${formatRefusal(done.error)}`;
      journal.add('refused', `${pid} was not moved to ${target.name} ${why}`, before);
    } else if (done.value.totalMs > 0) {
      const move = { pid, comm, source, target: target.id, reason, frozenMs: done.value.frozenMs };
      journal.add(
        'migration',
        journalLine(`${pid} (${comm})`, target.name, reason, done.value),
        before,
        move,
      );
    }
  }

  // Only for who wants to know: whatever comes of it, the move is made, and others may move the unit on.
  private async withMemory(pid: number, moved: Moved): Promise<Moved> {
    const stepTimer = new StepTimer(moved.node);
    await this.agent.peers.ask(moved.node, 'Settled', { pid }, MEMORY_LIMIT_MS);
    stepTimer.end('memory');
    return {
      ...moved,
      steps: [...moved.steps, ...stepTimer.list],
      totalMs: moved.totalMs + Number(stepTimer.list[0]?.ms ?? 0),
    };
  }
}
