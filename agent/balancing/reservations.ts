// What the schedulers of two nodes ask each other: room for a process, and work. Calls of their own and not
// gossip, for they must be answered, or known not to be, within a second.
import type { ReserveReply, ReserveRequest__Output, StealReply, StealRequest__Output } from '../../proto';
import { isRefusalKind } from '../../proto/errors';
import type { SchedulerEvent } from '../../scheduler/state/events';
import type { Decision, ReserveDecision, StealDecision } from '../../scheduler/state/decisions';
import type { ClusterAgent } from '../membership/cluster-agent';
import type { ClusterLoad } from './cluster-load';
import type { Journal } from '../daemon/log';

/**
 * In ms: shorter than the scheduler's own patience (`answerLimitMs`), so that silence comes back as an
 * answer.
 */
const ANSWER_LIMIT_MS = 1_000;

/** Takes an event into the scheduler and carries out what it decides; the decisions are returned as well. */
type Stepper = (event: SchedulerEvent) => readonly Decision[];

export class Reservations {
  /** Who had no room for what. */
  readonly declines: Declines;

  constructor(
    private readonly agent: Pick<ClusterAgent, 'journal' | 'peers' | 'failpoints'>,
    private readonly figures: ClusterLoad,
    private readonly step: Stepper,
  ) {
    this.declines = new Declines(agent.journal);
  }

  /** Asks a peer for room; its answer, or its silence as `unreachable`, goes into the scheduler. */
  async reserve({ to, id, purpose, pid, demand, rssBytes, limitRunnable }: ReserveDecision): Promise<void> {
    const { peers } = this.agent;
    const request = { from: peers.self.id, id, purpose, pid, demand, rssBytes, limitRunnable };
    const answer = await peers.ask(to, 'Reserve', request, ANSWER_LIMIT_MS);
    await this.agent.failpoints.pass('asker-reserved');
    if (!answer.ok)
      return this.answered(pid, {
        kind: 'reserve-answer',
        from: to,
        id,
        granted: false,
        runnable: 0,
        code: 'unreachable',
        reason: answer.error.sentence,
      });
    const { granted, runnable, code, reason, news: reports } = answer.value;
    const news = this.figures.hear([], { reports }, performance.now());
    this.answered(pid, {
      kind: 'reserve-answer',
      from: to,
      id,
      granted,
      runnable,
      code: granted || !isRefusalKind(code) ? undefined : code,
      reason,
      news,
    });
  }

  private answered(pid: number, event: Extract<SchedulerEvent, { kind: 'reserve-answer' }>): void {
    if (!event.granted)
      this.declines.note(pid, {
        node: this.agent.peers.name(event.from),
        reason: event.reason,
        timeMs: Date.now(),
      });
    this.step(event);
  }

  /** Asks a peer for work; its answer goes into the scheduler, and into the journal when something comes. */
  async steal({ to, id, report }: StealDecision): Promise<void> {
    const { peers, journal } = this.agent;
    const answer = await peers.ask(to, 'Steal', { from: peers.self.id, id, ...report }, ANSWER_LIMIT_MS);
    const { pid, reason } = answer.ok ? answer.value : { pid: 0, reason: answer.error.sentence };
    this.step({ kind: 'steal-answer', from: to, id, pid, reason });
    if (pid !== 0)
      journal.add('decision', `${peers.self.name} asked ${peers.name(to)} for work and gets ${pid}`);
  }

  /** A peer asks for room. What is granted is held from now on. */
  reserveAsked({
    from,
    id,
    purpose,
    pid,
    demand,
    rssBytes,
    limitRunnable,
  }: ReserveRequest__Output): ReserveReply {
    const decisions = this.step({
      kind: 'reserve-asked',
      from,
      id,
      purpose: purpose === 'birth' ? 'birth' : 'move',
      pid,
      demand,
      rssBytes,
      limitRunnable,
    });
    const reply = decisions.find((one) => one.kind === 'reserve-reply');
    if (reply === undefined) throw new Error('the scheduler answers every question for room');
    const { granted, runnable, code = '', reason, news } = reply;
    return { granted, runnable, code, reason, news: this.figures.tell(news, new Map()).reports };
  }

  /** A peer asks for work. What it is given begins to leave at once. */
  stealAsked({ from, id, ...report }: StealRequest__Output): StealReply {
    const reply = this.step({ kind: 'steal-asked', from, id, report }).find(
      (one) => one.kind === 'steal-reply',
    );
    if (reply === undefined) throw new Error('the scheduler answers every question for work');
    return { pid: reply.pid, reason: reply.reason };
  }
}

// What other nodes answered when they had no room, and why moves that were decided were not made: told in the
// journal, and kept for who asks why a process is where it is.

/** A node that did not take a process, or a program about to begin. */
export interface Decline {
  readonly node: string;
  readonly reason: string;
  /** Unix time. */
  readonly timeMs: number;
  /** The move was tried, and this is why it was not made. */
  readonly isAttempt?: true;
}

const KEPT_PIDS = 500; // the oldest goes first: a node has fewer candidates than that
const KEPT_OF_EACH = 3; // as many as are asked for one move
const SAME_WITHIN_MS = 10_000; // a full node is asked again and again; the journal has room for other things

export class Declines {
  private readonly byPid = new Map<number, readonly Decline[]>();
  private readonly told = new Map<string, number>();

  constructor(private readonly journal: Pick<Journal, 'add'>) {}

  /** `pid` 0: of a program that has none yet. */
  note(pid: number, decline: Decline): void {
    this.tell(pid, decline);
    if (pid !== 0) this.keep(pid, decline);
  }

  /** The same of what the journal has been told by others. */
  keep(pid: number, decline: Decline): void {
    const before = (this.byPid.get(pid) ?? []).filter(({ node }) => node !== decline.node);
    this.byPid.delete(pid); // to the end of the order
    this.byPid.set(pid, [...before, decline].slice(-KEPT_OF_EACH));
    if (this.byPid.size > KEPT_PIDS) this.byPid.delete(this.byPid.keys().next().value ?? 0);
  }

  // The same but for its figures is the same.
  private tell(pid: number, { node, reason, timeMs }: Decline): void {
    const key = `${pid} ${node} ${reason.replaceAll(/[\d.]+/g, '')}`;
    if (timeMs - (this.told.get(key) ?? -Infinity) < SAME_WITHIN_MS) return;
    for (const [other, toldMs] of this.told) if (timeMs - toldMs >= SAME_WITHIN_MS) this.told.delete(other);
    this.told.set(key, timeMs);
    this.journal.add(
      'refused',
      `${node} did not take ${pid === 0 ? 'a program that was about to begin' : pid}: ${reason}`,
    );
  }

  /** What was answered about a process, the oldest first. */
  of(pid: number): readonly Decline[] {
    return this.byPid.get(pid) ?? [];
  }

  /** It has ended, or is elsewhere. */
  forget(pid: number): void {
    this.byPid.delete(pid);
  }
}
