// Moves as the schedulers of both ends and the figures see them: requested, begun at the target, finished.
import { acceptArrival } from '../../../../scheduler/rules/admission';
import type { SchedulerEvent } from '../../../../scheduler/state/events';
import type { MigrateDecision } from '../../../../scheduler/state/decisions';
import type { RefusalKind } from '../../../../proto/errors';
import type { Agent } from '../agents/agent';
import type { MoveRecord } from '../api';
import type { Process } from '../machines/process';
import type { World } from '../world';

interface Scheduling {
  stepScheduler(id: number, event: SchedulerEvent): void;
  agent(id: number): Agent;
}

interface Wish {
  readonly source: number;
  readonly decision: MigrateDecision;
  readonly cameFrom: number;
  readonly stayedMs: number;
  readonly frozenBeforeUs: number;
  refusal: { readonly code: RefusalKind; readonly runnable: number | undefined } | undefined;
}

const MOVED = 12;

export class Moves {
  readonly records: MoveRecord[] = [];
  private readonly wishes = new Map<number, Wish>();
  private readonly cameFrom = new Map<number, number>();

  constructor(
    private readonly world: World,
    private readonly agents: Scheduling,
  ) {}

  /** A scheduler wants a process moved. False: it cannot be, and it was told so. */
  requestMove(source: number, decision: MigrateDecision): boolean {
    const { world } = this;
    const { pid, target } = decision;
    const process = world.processes.get(pid);
    if (process === undefined || process.runningAt !== source || this.wishes.has(pid)) {
      this.agents.stepScheduler(source, {
        kind: 'migration-finished',
        pid,
        target,
        ok: false,
        code: 'not-found',
      });
      return false;
    }
    const stayedMs = process.movedUs === undefined ? Infinity : (world.nowUs - process.movedUs) / 1000;
    this.wishes.set(pid, {
      source,
      decision,
      stayedMs,
      cameFrom: this.cameFrom.get(pid) ?? 0,
      frozenBeforeUs: process.frozenUs,
      refusal: undefined,
    });
    return true;
  }

  /** Whether a node declines to prepare for a process, as its agent would say. */
  refusal(
    target: number,
    pid: number,
    limitRunnable: number | undefined,
  ): { readonly code: RefusalKind; readonly reason: string } | undefined {
    const wish = this.wishes.get(pid);
    if (wish?.decision.reservation !== undefined && wish.decision.target === target) return undefined;
    const accepted = acceptArrival(this.agents.agent(target).scheduler, limitRunnable);
    if (accepted.ok) return undefined;
    const { kind: code, sentence, facts } = accepted.error;
    if (wish !== undefined)
      wish.refusal = { code, runnable: facts === undefined ? undefined : Number(facts['runnable']) };
    return { code, reason: sentence };
  }

  /** A node has prepared for a process. */
  arriving(target: number, pid: number): void {
    const wish = this.wishes.get(pid);
    const id = wish?.decision.target === target ? wish.decision.reservation : undefined;
    this.agents.stepScheduler(target, {
      kind: 'arriving',
      pid,
      reservation: id === undefined || wish === undefined ? undefined : { from: wish.source, id },
    });
  }

  /** It runs there, or will not come. */
  arrived(target: number, process: Process, ok: boolean): void {
    const { world } = this;
    if (ok) {
      world.counters.moves += 1;
      world.record(target, MOVED, process.pid, process.incarnation);
      this.cameFrom.set(process.pid, this.wishes.get(process.pid)?.source ?? process.home);
    }
    this.agents.stepScheduler(target, { kind: 'arrived', pid: process.pid, ok });
  }

  /** Whoever wished it is told what became of it. */
  finishMove(source: number, pid: number, target: number, ok: boolean, code: RefusalKind | undefined): void {
    const wish = this.wishes.get(pid);
    if (wish === undefined || wish.source !== source) return;
    this.forget(pid);
    this.recordMove(pid, wish, ok ? 'moved' : wish.refusal === undefined ? 'failed' : 'refused');
    this.world.counters.failedMoves += ok || wish.refusal !== undefined ? 0 : 1;
    this.agents.stepScheduler(source, {
      kind: 'migration-finished',
      pid,
      target,
      ok,
      code: ok ? undefined : code,
      targetRunnable: wish.refusal?.runnable,
    });
  }

  /** An agent is gone, and its wishes with it. */
  agentLost(source: number): void {
    for (const [pid, wish] of [...this.wishes]) {
      if (wish.source !== source) continue;
      this.forget(pid);
      this.recordMove(pid, wish, 'failed');
    }
  }

  private forget(pid: number): void {
    this.wishes.delete(pid);
  }

  private recordMove(
    pid: number,
    { source, decision, cameFrom, stayedMs, frozenBeforeUs }: Wish,
    outcome: MoveRecord['outcome'],
  ): void {
    const { target, reason } = decision;
    const process = this.world.processes.get(pid);
    const frozenMs = process === undefined ? 0 : (process.frozenUs - frozenBeforeUs) / 1000;
    this.records.push({
      atMs: this.world.nowUs / 1000,
      pid,
      source,
      target,
      outcome,
      frozenMs,
      stayedMs,
      back: cameFrom === target,
      reason,
    });
  }
}
