// Connects simulated migrations to the schedulers of the source and the target, and to the statistics. Tracks
// each migration from the scheduler's request, through admission on the target, to the final result.
import { acceptArrival } from '../../../../scheduler/rules/admission';
import type { SchedulerEvent } from '../../../../scheduler/state/events';
import type { MigrateDecision } from '../../../../scheduler/state/decisions';
import type { RefusalKind } from '../../../../proto/errors';
import type { Agent } from '../agents/agent';
import type { MigrationRecord } from '../api';
import type { Process } from '../machines/process';
import type { World } from '../world';

interface Scheduling {
  stepScheduler(id: number, event: SchedulerEvent): void;
  agent(id: number): Agent;
}

interface MigrationRequest {
  readonly source: number;
  readonly decision: MigrateDecision;
  readonly previousNode: number;
  readonly residencyMs: number;
  readonly downtimeBeforeUs: number;
  refusal: { readonly refusalKind: RefusalKind; readonly runnable: number | undefined } | undefined;
}

const TRACE_MIGRATED = 12;

export class Migrations {
  readonly records: MigrationRecord[] = [];
  private readonly requests = new Map<number, MigrationRequest>();
  private readonly previousNode = new Map<number, number>();

  constructor(
    private readonly world: World,
    private readonly agents: Scheduling,
  ) {}

  /**
   * Registers a scheduler's request to migrate a process.
   *
   * @returns false if the process does not run on the source or is already migrating. The scheduler has then
   *   already received the failure.
   */
  requestMigration(source: number, decision: MigrateDecision): boolean {
    const { world } = this;
    const { pid, target } = decision;
    const process = world.processes.get(pid);
    if (process === undefined || process.runningAt !== source || this.requests.has(pid)) {
      this.agents.stepScheduler(source, {
        kind: 'migration-finished',
        pid,
        target,
        ok: false,
        refusalKind: 'not-found',
      });
      return false;
    }
    const residencyMs =
      process.migratedUs === undefined ? Infinity : (world.nowUs - process.migratedUs) / 1000;
    this.requests.set(pid, {
      source,
      decision,
      residencyMs,
      previousNode: this.previousNode.get(pid) ?? 0,
      downtimeBeforeUs: process.downtimeUs,
      refusal: undefined,
    });
    return true;
  }

  /**
   * Runs the target's admission check, as the agent does for Prepare. Returns the refusal, or undefined if
   * the target accepts the process. A migration with a reservation is always accepted.
   */
  refusal(
    target: number,
    pid: number,
    limitRunnable: number | undefined,
  ): { readonly refusalKind: RefusalKind; readonly reason: string } | undefined {
    const request = this.requests.get(pid);
    if (request?.decision.reservation !== undefined && request.decision.target === target) return undefined;
    const accepted = acceptArrival(this.agents.agent(target).scheduler, limitRunnable);
    if (accepted.ok) return undefined;
    const { kind: refusalKind, message, facts } = accepted.error;
    if (request !== undefined)
      request.refusal = {
        refusalKind,
        runnable: facts === undefined ? undefined : Number(facts['runnable']),
      };
    return { refusalKind, reason: message };
  }

  /** Notifies the target's scheduler that the target has prepared for an incoming process. */
  arriving(target: number, pid: number): void {
    const request = this.requests.get(pid);
    const id = request?.decision.target === target ? request.decision.reservation : undefined;
    this.agents.stepScheduler(target, {
      kind: 'arriving',
      pid,
      reservation: id === undefined || request === undefined ? undefined : { from: request.source, id },
    });
  }

  /**
   * Notifies the target's scheduler that the process now runs on the target or, if `ok` is false, will not
   * arrive.
   */
  arrived(target: number, process: Process, ok: boolean): void {
    const { world } = this;
    if (ok) {
      world.counters.migrations += 1;
      world.record(target, TRACE_MIGRATED, process.pid, process.generation);
      this.previousNode.set(process.pid, this.requests.get(process.pid)?.source ?? process.home);
    }
    this.agents.stepScheduler(target, { kind: 'arrived', pid: process.pid, ok });
  }

  /** Records the result of a migration, and reports the result to the source's scheduler. */
  finishMigration(
    source: number,
    pid: number,
    target: number,
    ok: boolean,
    refusalKind: RefusalKind | undefined,
  ): void {
    const request = this.requests.get(pid);
    if (request === undefined || request.source !== source) return;
    this.forget(pid);
    this.recordMigration(pid, request, ok ? 'moved' : request.refusal === undefined ? 'failed' : 'refused');
    this.world.counters.failedMigrations += ok || request.refusal !== undefined ? 0 : 1;
    this.agents.stepScheduler(source, {
      kind: 'migration-finished',
      pid,
      target,
      ok,
      refusalKind: ok ? undefined : refusalKind,
      targetRunnable: request.refusal?.runnable,
    });
  }

  /** Records all open migration requests of a crashed agent as failed. */
  agentLost(source: number): void {
    for (const [pid, request] of [...this.requests]) {
      if (request.source !== source) continue;
      this.forget(pid);
      this.recordMigration(pid, request, 'failed');
    }
  }

  private forget(pid: number): void {
    this.requests.delete(pid);
  }

  private recordMigration(
    pid: number,
    { source, decision, previousNode, residencyMs, downtimeBeforeUs }: MigrationRequest,
    outcome: MigrationRecord['outcome'],
  ): void {
    const { target, reason } = decision;
    const process = this.world.processes.get(pid);
    const downtimeMs = process === undefined ? 0 : (process.downtimeUs - downtimeBeforeUs) / 1000;
    this.records.push({
      atMs: this.world.nowUs / 1000,
      pid,
      source,
      target,
      outcome,
      downtimeMs,
      residencyMs,
      isReturn: previousNode === target,
      reason,
    });
  }
}
