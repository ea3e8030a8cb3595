// A drain with a deadline, for a node that is about to shut down, suspend or be evicted. Migrates as much of
// the guests' work as fits, checkpoints what stays, and reports the rest. The node's own processes do not
// migrate, because they depend on their home node wherever they run. See docs/admin/shutdown.md.
import { setTimeout as pause } from 'node:timers/promises';
import {
  type CheckpointReply,
  type CheckpointRequest__Output,
  type DrainEvent,
  type JobList,
} from '../../../proto';
import { hasCapability } from '../../../proto/capabilities';
import { planForDeadline, type DeadlinePlan, type WorkAtRisk } from '../../../scheduler/rules/deadline-order';
import type { DrainCandidate } from '../../../scheduler/rules/drain-order';
import type { OutgoingMigrations } from '../../migration/source/outgoing-migrations';
import { settlesWithin } from '../../platform/daemon/bounded-wait';
import { TICK_MS } from '../../platform/linux/proc/proc';
import type { RootAgentContext } from '../../root-context';
import { Drain, POLL_INTERVAL_MS, RETRY_TIMEOUT_MS, type DrainDeps, type ReportEvent } from './drain';
import { homeIdentityOf } from '../../platform/linux/mapped-users';

const TIGHT_CONCURRENCY = 2; // one tree can transfer while another is dumped or restored
const CHECKPOINT_CONCURRENCY = 2;
const NO_GROUP = 65_534; // the permission to checkpoint a process depends only on the UID

/** The services of a drain, and those of the checkpoint layer, which this layer may not import. */
export interface DepartureDeps extends DrainDeps {
  readonly agent: DrainDeps['agent'] & Pick<RootAgentContext, 'bandwidth' | 'config'>;
  readonly outgoingMigrations: Pick<OutgoingMigrations, 'isNodeDeparting'>;
  readonly checkpoints: { checkpointAnywhere(request: CheckpointRequest__Output): Promise<CheckpointReply> };
  readonly jobs: { checkpointAll(): Promise<void>; listLocal(): JobList };
}

type Guest = DrainCandidate & WorkAtRisk;

export class Departure {
  private readonly startMs = performance.now();
  private readonly stop = new AbortController();
  private readonly drain: Drain;
  /** The checkpoints that were requested, by PID: undefined while in progress, and then the reply. */
  private readonly checkpoints = new Map<number, CheckpointReply | undefined>();
  private hasEnded = false;

  /**
   * @param deadlineMs the time from now until the node goes away
   * @param cancelled stops further migrations and checkpoints from starting
   */
  constructor(
    private readonly deps: DepartureDeps,
    private readonly deadlineMs: number,
    private readonly report: ReportEvent,
    cancelled: AbortSignal,
  ) {
    cancelled.addEventListener('abort', () => this.stop.abort(), { once: true });
    this.drain = new Drain(deps, 'guests', (event) => this.hasEnded || report(event), this.stop.signal, {
      // The other half of the time remains for a checkpoint.
      retryTimeoutMs: Math.min(RETRY_TIMEOUT_MS, deadlineMs / 2),
      // Post-copy would leave memory here, and pre-copy would send memory more than once.
      migration: { mode: 'copy' },
    });
  }

  /**
   * Resolves when nothing more can be saved, or at the deadline. Migrations and checkpoints that are in
   * progress at the deadline continue for as long as the node is up.
   */
  async run(savesOwnJobs: boolean): Promise<void> {
    const work = Promise.all([this.saveGuests(), savesOwnJobs && this.deps.jobs.checkpointAll()]);
    try {
      if (await settlesWithin(work, this.deadlineMs)) await work;
    } finally {
      this.hasEnded = true;
      this.stop.abort();
    }
    const { journal, peers } = this.deps.agent;
    for (const event of [...this.listUnsavedGuests(), ...(savesOwnJobs ? this.listOwnJobs() : [])]) {
      const { pid, comm, reason, checkpointed = false } = event;
      const outcome = checkpointed ? 'was checkpointed' : 'was not saved';
      const text = `${pid} (${comm}) ${outcome} before ${peers.self.name} goes offline`;
      journal.add(checkpointed ? 'note' : 'error', reason === undefined ? text : `${text}: ${reason}`);
      this.report(event);
    }
  }

  private async saveGuests(): Promise<void> {
    const { drain } = this;
    while (!this.stop.signal.aborted) {
      // Each plan uses the bandwidth that the previous migrations have measured.
      const { inTime, late, isTight } = this.plan();
      if (inTime.length > 0) {
        await drain.migrateAll(inTime, isTight ? TIGHT_CONCURRENCY : undefined);
        continue;
      }
      // A job's checkpoint sends only the memory that has changed, and can succeed where a migration cannot.
      const toCheckpoint = drain
        .listResidents()
        .filter(({ pid, isGuest }) => isGuest && !this.checkpoints.has(pid))
        .filter(({ pid }) => drain.obstacleOf(pid) !== undefined || this.isJob(pid));
      if (toCheckpoint.length > 0) await this.checkpointAll(toCheckpoint);
      else if (late.length > 0) await drain.migrateAll(late.slice(0, 1));
      else if (drain.listArrivals().length > 0 || this.deps.postcopyServer.isServing)
        await pause(POLL_INTERVAL_MS);
      else return;
    }
  }

  private plan(trees: readonly DrainCandidate[] = this.drain.listPending()): DeadlinePlan<Guest> {
    const { bandwidth } = this.deps.agent;
    return planForDeadline(
      trees.map((tree) => ({ ...tree, cpuMs: this.cpuMsOf(tree.pid) })),
      {
        remainingMs: this.startMs + this.deadlineMs - performance.now(),
        bytesPerS: bandwidth.average,
        fixedCostMs: bandwidth.fixedMigrationCostMs,
      },
    );
  }

  private cpuMsOf(pid: number): number {
    const { table, guests, taskHost } = this.deps.agent;
    const root = table.byPid(pid);
    const task = taskHost.runningTasks().find(({ start }) => start.pid === pid);
    if (task !== undefined || root === undefined) return task?.usage.cpuMs ?? 0;
    const ticks = table.treeOf(root).reduce((sum, { stat }) => sum + stat.cpuTicks, 0);
    return ticks * TICK_MS + (guests.get(pid)?.record.cpuMsBefore ?? 0);
  }

  private isJob(pid: number): boolean {
    const root = this.deps.agent.table.byPid(pid);
    return root !== undefined && hasCapability(this.deps.capabilities.sets(root).effective, 'SURVIVE');
  }

  private async checkpointAll(trees: readonly DrainCandidate[]): Promise<void> {
    const { inTime, late } = this.plan(trees);
    const queue = [...inTime, ...late];
    const worker = async (): Promise<void> => {
      for (let next = queue.shift(); next !== undefined && !this.stop.signal.aborted; next = queue.shift()) {
        this.checkpoints.set(next.pid, undefined);
        this.checkpoints.set(next.pid, await this.checkpoint(next.pid));
      }
    };
    await Promise.all(Array.from({ length: CHECKPOINT_CONCURRENCY }, worker));
  }

  // Requests the checkpoint in the name of the tree's user, as `checkpoint PID` does. The checkpoint is thus
  // stored on the home node and counts against the user's quota.
  private async checkpoint(pid: number): Promise<CheckpointReply> {
    const { config, table, taskHost } = this.deps.agent;
    const root = taskHost.isRunning(pid) ? undefined : table.byPid(pid);
    if (root === undefined) return { refusal: { message: 'only a running process can be checkpointed' } };
    const actor = { uid: root.uid, gid: NO_GROUP, pid, ...homeIdentityOf(config, root.uid) };
    const request = { pid, actor, directory: '', kill: false, generation: 0, token: '', previousToken: '' };
    return this.deps.checkpoints.checkpointAnywhere(request);
  }

  // Lists all work of other nodes that still depends on this node.
  private listUnsavedGuests(): DrainEvent[] {
    const { agent, postcopyServer } = this.deps;
    const residents = this.drain.listResidents();
    const staying: DrainEvent[] = [
      ...residents.filter(({ isGuest }) => isGuest).map((tree) => this.describeGuest(tree)),
      ...this.drain.listDetached(),
      ...this.drain.listRemoteOffspring(),
      ...this.drain.listArrivals().map((tree) => ({ ...tree, reason: 'the process was still arriving' })),
      ...postcopyServer.all().map(({ pid, comm, data }) => ({
        pid,
        comm,
        reason: `the process runs on ${agent.peers.name(data.target)}, but still needs memory from this node`,
      })),
    ];
    return staying.map((event) => ({ ...event, migratable: true }));
  }

  private describeGuest({ pid, name }: DrainCandidate): DrainEvent {
    const obstacle = this.drain.obstacleOf(pid) ?? 'the time ran out';
    const reply = this.checkpoints.get(pid);
    const failure = reply?.refusal?.message;
    const reason = failure === undefined ? obstacle : `${obstacle}; not checkpointed: ${failure}`;
    return { pid, comm: name, reason, checkpointed: reply !== undefined && failure === undefined };
  }

  private listOwnJobs(): DrainEvent[] {
    const elapsedMs = Math.ceil(performance.now() - this.startMs);
    const jobs = (this.deps.jobs.listLocal().jobs ?? []).filter(({ state }) => state !== 'pending');
    return jobs.map(({ pid = 0, command = '', checkpointAgeMs = 0, reason = '' }) => {
      const job = { pid, comm: this.deps.agent.table.byPid(pid)?.stat.comm ?? command };
      return Number(checkpointAgeMs) > 0 && Number(checkpointAgeMs) <= elapsedMs
        ? { ...job, checkpointed: true }
        : {
            ...job,
            migratable: true,
            reason: `this node's job has no new checkpoint: ${reason || 'the time ran out'}`,
          };
    });
  }
}
