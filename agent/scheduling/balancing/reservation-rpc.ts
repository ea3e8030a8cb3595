// What the schedulers of two nodes ask each other: room for a process, and work. Calls of their own and not
// gossip, for they must be answered, or known not to be, within a second.
import type { ReserveReply, ReserveRequest__Output, StealReply, StealRequest__Output } from '../../../proto';
import { isRefusalKind } from '../../../proto/errors';
import type { SchedulerEvent } from '../../../scheduler/state/events';
import type { Decision, ReserveDecision, StealDecision } from '../../../scheduler/state/decisions';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import type { ClusterLoad } from './cluster-load';
import type { Journal } from '../../platform/daemon/log';

/**
 * In ms: shorter than the scheduler's own patience (`answerLimitMs`), so that silence comes back as an
 * answer.
 */
const RPC_TIMEOUT_MS = 1_000;

/** Takes an event into the scheduler and carries out what it decides; the decisions are returned as well. */
type SchedulerStep = (event: SchedulerEvent) => readonly Decision[];

export class ReservationRpc {
  /** Who had no room for what. */
  readonly rejections: RejectionLog;

  constructor(
    private readonly agent: Pick<ClusterContext, 'journal' | 'peers' | 'failpoints'>,
    private readonly clusterLoad: ClusterLoad,
    private readonly step: SchedulerStep,
  ) {
    this.rejections = new RejectionLog(agent.journal);
  }

  /** Asks a peer for room; its answer, or its silence as `unreachable`, goes into the scheduler. */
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

  /** Asks a peer for work; its answer goes into the scheduler, and into the journal when something comes. */
  async steal({ to, id, report }: StealDecision): Promise<void> {
    const { peers, journal } = this.agent;
    const response = await peers.call(to, 'Steal', { from: peers.self.id, id, ...report }, RPC_TIMEOUT_MS);
    const { pid, reason } = response.ok ? response.value : { pid: 0, reason: response.error.message };
    this.step({ kind: 'steal-response', from: to, id, pid, reason });
    if (pid !== 0)
      journal.add('decision', `${peers.self.name} requested work from ${peers.name(to)} and receives ${pid}`);
  }

  /** A peer asks for room. What is granted is held from now on. */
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

  /** A peer asks for work. What it is given begins to leave at once. */
  handleSteal({ from, id, ...report }: StealRequest__Output): StealReply {
    const reply = this.step({ kind: 'steal-request', from, id, report }).find(
      (decision) => decision.kind === 'steal-reply',
    );
    if (reply === undefined) throw new Error('the scheduler did not reply to a work-stealing request');
    return { pid: reply.pid, reason: reply.reason };
  }
}

// What other nodes answered when they had no room, and why moves that were decided were not made: told in the
// journal, and kept for who asks why a process is where it is.

/** A node that did not take a process, or a program about to begin. */
export interface Rejection {
  readonly node: string;
  readonly reason: string;
  /** Unix time. */
  readonly timeMs: number;
  /** The move was tried, and this is why it was not made. */
  readonly wasAttempted?: true;
}

const MAX_PIDS = 500; // the oldest goes first: a node has fewer candidates than that
const MAX_REJECTIONS_PER_PID = 3; // as many as are asked for one move
const LOG_DEDUP_WINDOW_MS = 10_000; // a full node is asked again and again; the journal has room for other things

export class RejectionLog {
  private readonly byPid = new Map<number, readonly Rejection[]>();
  private readonly loggedAtMs = new Map<string, number>();

  constructor(private readonly journal: Pick<Journal, 'add'>) {}

  /** `pid` 0: of a program that has none yet. */
  logAndStore(pid: number, rejection: Rejection): void {
    this.logOnce(pid, rejection);
    if (pid !== 0) this.store(pid, rejection);
  }

  /** The same of what the journal has been told by others. */
  store(pid: number, rejection: Rejection): void {
    const before = (this.byPid.get(pid) ?? []).filter(({ node }) => node !== rejection.node);
    this.byPid.delete(pid); // to the end of the order
    this.byPid.set(pid, [...before, rejection].slice(-MAX_REJECTIONS_PER_PID));
    if (this.byPid.size > MAX_PIDS) this.byPid.delete(this.byPid.keys().next().value ?? 0);
  }

  // The same but for its figures is the same.
  private logOnce(pid: number, { node, reason, timeMs }: Rejection): void {
    const key = `${pid} ${node} ${reason.replaceAll(/[\d.]+/g, '')}`;
    if (timeMs - (this.loggedAtMs.get(key) ?? -Infinity) < LOG_DEDUP_WINDOW_MS) return;
    for (const [other, atMs] of this.loggedAtMs)
      if (timeMs - atMs >= LOG_DEDUP_WINDOW_MS) this.loggedAtMs.delete(other);
    this.loggedAtMs.set(key, timeMs);
    this.journal.add('refused', `${node} rejected ${pid === 0 ? 'a launch' : pid}: ${reason}`);
  }

  /** What was answered about a process, the oldest first. */
  get(pid: number): readonly Rejection[] {
    return this.byPid.get(pid) ?? [];
  }

  /** It has ended, or is elsewhere. */
  forget(pid: number): void {
    this.byPid.delete(pid);
  }
}
