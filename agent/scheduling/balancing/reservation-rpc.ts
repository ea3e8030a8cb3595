// The two RPCs between the schedulers of different nodes. `Reserve` requests capacity for a process, and
// `Steal` requests work for an idle node. These requests do not use gossip, which is lossy, because the
// caller needs a reply or a timeout within a second.
import type { ReserveReply, ReserveRequest__Output, StealReply, StealRequest__Output } from '../../../proto';
import { isRefusalKind } from '../../../proto/errors';
import type { SchedulerEvent } from '../../../scheduler/state/events';
import type { Decision, ReserveDecision, StealDecision } from '../../../scheduler/state/decisions';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import type { ClusterLoad } from './cluster-load';
import type { Journal } from '../../platform/daemon/log';

/**
 * Shorter than the scheduler's own `replyTimeoutMs`, so that the scheduler receives an RPC timeout as an
 * explicit response.
 */
const RPC_TIMEOUT_MS = 1_000;

/** Feeds an event to the scheduler, executes the resulting decisions, and returns the decisions. */
type SchedulerStep = (event: SchedulerEvent) => readonly Decision[];

export class ReservationRpc {
  /** The recent rejections of this node's processes by other nodes. */
  readonly rejections: RejectionLog;

  constructor(
    private readonly agent: Pick<ClusterContext, 'journal' | 'peers' | 'failpoints'>,
    private readonly clusterLoad: ClusterLoad,
    private readonly step: SchedulerStep,
  ) {
    this.rejections = new RejectionLog(agent.journal);
  }

  /**
   * Requests a reservation from a peer, and feeds the response to the scheduler. A failed call becomes an
   * `unreachable` rejection.
   */
  async reserve({ to, id, purpose, pid, demand, rssBytes, limitRunnable }: ReserveDecision): Promise<void> {
    const { peers } = this.agent;
    const request = { from: peers.self.id, id, purpose, pid, demand, rssBytes, limitRunnable };
    const response = await peers.call(to, 'Reserve', request, RPC_TIMEOUT_MS);
    await this.agent.failpoints.trigger('requester-reserved');
    if (!response.ok)
      return this.handleReserveResponse(pid, {
        kind: 'reserve-response',
        from: to,
        id,
        granted: false,
        runnable: 0,
        refusalKind: 'unreachable',
        reason: response.error.message,
      });
    const { granted, runnable, refusalKind, reason, updates: reports } = response.value;
    const hints = this.clusterLoad.decodeUpdates([], { reports }, performance.now());
    this.handleReserveResponse(pid, {
      kind: 'reserve-response',
      from: to,
      id,
      granted,
      runnable,
      refusalKind: granted || !isRefusalKind(refusalKind) ? undefined : refusalKind,
      reason,
      hints,
    });
  }

  private handleReserveResponse(
    pid: number,
    event: Extract<SchedulerEvent, { kind: 'reserve-response' }>,
  ): void {
    if (!event.granted)
      this.rejections.logAndStore(pid, {
        node: this.agent.peers.name(event.from),
        reason: event.reason,
        timeMs: Date.now(),
      });
    this.step(event);
  }

  /**
   * Requests work from a peer, and feeds the response to the scheduler. Logs to the journal if the peer sends
   * a process.
   */
  async steal({ to, id, report }: StealDecision): Promise<void> {
    const { peers, journal } = this.agent;
    const response = await peers.call(to, 'Steal', { from: peers.self.id, id, ...report }, RPC_TIMEOUT_MS);
    const pid = response.ok ? response.value.pid : 0;
    const reason = response.ok ? response.value.reason : response.error.message;
    this.step({ kind: 'steal-response', from: to, id, pid, reason });
    if (pid !== 0)
      journal.add('decision', `${peers.self.name} requested work from ${peers.name(to)} and receives ${pid}`);
  }

  /** Handles a peer's `Reserve` request. Granted capacity is reserved immediately. */
  handleReserve({
    from,
    id,
    purpose,
    pid,
    demand,
    rssBytes,
    limitRunnable,
  }: ReserveRequest__Output): ReserveReply {
    const decisions = this.step({
      kind: 'reserve-request',
      from,
      id,
      purpose: purpose === 'launch' ? 'launch' : 'move',
      pid,
      demand,
      rssBytes,
      limitRunnable,
    });
    const reply = decisions.find((decision) => decision.kind === 'reserve-reply');
    if (reply === undefined) throw new Error('the scheduler did not reply to a reservation request');
    const { granted, runnable, refusalKind = '', reason, hints } = reply;
    return {
      granted,
      runnable,
      refusalKind,
      reason,
      updates: this.clusterLoad.encodeUpdates(hints, new Map()).reports,
    };
  }

  /** Handles a peer's `Steal` request. The chosen process starts to migrate immediately. */
  handleSteal({ from, id, ...report }: StealRequest__Output): StealReply {
    const reply = this.step({ kind: 'steal-request', from, id, report }).find(
      (decision) => decision.kind === 'steal-reply',
    );
    if (reply === undefined) throw new Error('the scheduler did not reply to a work-stealing request');
    return { pid: reply.pid, reason: reply.reason };
  }
}

// Rejection records: refused reservations, and migrations that the scheduler decided but that failed.
// Rejections are logged to the journal and kept for `krgadm why`.

/** A node's rejection of a process, or of a program that is about to start. */
export interface Rejection {
  readonly node: string;
  readonly reason: string;
  /** Unix time. */
  readonly timeMs: number;
  /** Set if the migration itself was attempted and failed, as opposed to the reservation. */
  readonly wasAttempted?: true;
}

const MAX_PIDS = 500; // The oldest PID is evicted first.
const MAX_REJECTIONS_PER_PID = 3; // the number of nodes tried per migration
// A full node is asked repeatedly, and the duplicates would crowd other entries out of the journal.
const LOG_DEDUP_WINDOW_MS = 10_000;

/** Keeps the latest rejections of each PID, and logs rejections to the journal without duplicates. */
export class RejectionLog {
  private readonly byPid = new Map<number, readonly Rejection[]>();
  private readonly loggedAtMs = new Map<string, number>();

  constructor(private readonly journal: Pick<Journal, 'add'>) {}

  /**
   * Logs and stores a rejection. A `pid` of 0 denotes a program without a PID yet, whose rejection is only
   * logged.
   */
  logAndStore(pid: number, rejection: Rejection): void {
    this.logOnce(pid, rejection);
    if (pid !== 0) this.store(pid, rejection);
  }

  /** Stores a rejection without logging it. Replaces the same node's earlier rejection of the process. */
  store(pid: number, rejection: Rejection): void {
    const before = (this.byPid.get(pid) ?? []).filter(({ node }) => node !== rejection.node);
    this.byPid.delete(pid); // reinsert as the newest entry
    this.byPid.set(pid, [...before, rejection].slice(-MAX_REJECTIONS_PER_PID));
    if (this.byPid.size > MAX_PIDS) this.byPid.delete(this.byPid.keys().next().value ?? 0);
  }

  // Reasons that differ only in their numbers count as duplicates.
  private logOnce(pid: number, { node, reason, timeMs }: Rejection): void {
    const key = `${pid} ${node} ${reason.replaceAll(/[\d.]+/g, '')}`;
    if (timeMs - (this.loggedAtMs.get(key) ?? -Infinity) < LOG_DEDUP_WINDOW_MS) return;
    for (const [other, atMs] of this.loggedAtMs)
      if (timeMs - atMs >= LOG_DEDUP_WINDOW_MS) this.loggedAtMs.delete(other);
    this.loggedAtMs.set(key, timeMs);
    this.journal.add('refused', `${node} rejected ${pid === 0 ? 'a launch' : pid}: ${reason}`);
  }

  /** Returns the stored rejections of a process, oldest first. */
  get(pid: number): readonly Rejection[] {
    return this.byPid.get(pid) ?? [];
  }

  /** Discards the rejections of a process that has exited or migrated. */
  forget(pid: number): void {
    this.byPid.delete(pid);
  }
}
