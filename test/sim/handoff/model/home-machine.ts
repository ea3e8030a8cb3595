// The home in the model of a hand-off: walks each move through its acts (coordination.ts) and commits it
// (home-record.ts). What keeps the record true between moves is home-watch.ts.
import type { RefusalKind } from '../../../../proto/errors';
import { isMade, nextAct, type MoveAct } from './coordination';
import { endOfSource, locate, mayCommit, planMove } from '../../../../scheduler/handoff/home-record';
import { joinHost, NEW_UNIT } from './home-watch';
import type { HandoffReply, HandoffRequest, RequestKind } from './messages';
import { becomeDeputy } from './source-machine';
import type { Attempt, Draft, HomeUnit, Waiting } from './state';
import type { UnitRef } from '../../../../scheduler/handoff/unit';

interface Why {
  readonly code: RefusalKind;
  readonly reason: string;
}

const KILLED: Why = { code: 'not-found', reason: 'it was killed while it was moved' };

/** Migrate: anybody's wish. One move of a unit at a time. */
export function onMigrate(draft: Draft, asker: number, request: HandoffRequest): void {
  const {
    unit: { pid },
    peer: target = 0,
  } = request;
  const unit = draft.state.homes.get(pid) ?? { ...NEW_UNIT, heardMs: draft.awakeMs };
  if (unit.attempt !== undefined)
    return draft.reply(asker, request, { ok: false, code: 'busy', reason: `${pid} is being moved already` });
  const plan = planMove(draft.self, unit.record, { pid, target, move: draft.nextId() });
  if (plan.source === target) return draft.reply(asker, request, { reason: 'it is there' });
  const attempt: Attempt = {
    ...plan,
    act: 'describe',
    waiting: [],
    untilMs: 0,
    againMs: Infinity,
    asker,
    askerId: request.id,
    limitRunnable: request.limitRunnable,
    code: undefined,
    reason: '',
  };
  draft.set('homes', pid, unit);
  enter(draft, pid, attempt, 'describe');
}

/** Where: what the home has decided, and whether it is deciding. */
export function onWhere(draft: Draft, asker: number, request: HandoffRequest): void {
  const unit = draft.state.homes.get(request.unit.pid);
  draft.reply(asker, request, { answer: locate(unit?.record, unit?.attempt !== undefined) });
}

/** The answer to one of the acts' requests. Another attempt's is not waited for any more. */
export function onActReply(draft: Draft, reply: HandoffReply): void {
  const attempt = draft.state.homes.get(reply.pid)?.attempt;
  if (attempt === undefined || !attempt.waiting.some(({ id }) => id === reply.id)) return;
  const waiting = attempt.waiting.filter(({ to }) => to !== reply.to);
  const heard =
    reply.ok || isClosing(attempt.act)
      ? attempt
      : { ...attempt, code: reply.code ?? 'failed', reason: reply.reason };
  if (waiting.length > 0) put(draft, { ...heard, waiting, againMs: againOf(attempt, waiting) });
  else advance(draft, { ...heard, waiting }, reply.ok || isClosing(attempt.act));
}

function againOf({ againMs }: Attempt, waiting: readonly Waiting[]): number {
  return waiting.some(({ to }) => to === 'go') ? againMs : Infinity;
}

/** The record is on disk, or the disk refused. */
export function onCommitted(draft: Draft, ref: UnitRef, ok: boolean): void {
  const unit = draft.state.homes.get(ref.pid);
  const attempt = unit?.attempt;
  if (unit === undefined || attempt?.act !== 'commit' || attempt.after.move !== ref.move) return;
  // meanwhile; the record went at once
  if (unit.isKilled) return advance(draft, failed(attempt, KILLED), false);
  if (ok) draft.set('homes', ref.pid, { ...unit, record: recordOf(attempt) });
  advance(
    draft,
    ok ? attempt : failed(attempt, { code: 'failed', reason: 'the record could not be written' }),
    ok,
  );
}

/** What time does to moves: no answer is an answer, and Go is said again. */
export function attemptsTick(draft: Draft): void {
  for (const { attempt } of draft.state.homes.values()) {
    if (attempt === undefined) continue;
    if (attempt.untilMs <= draft.now)
      advance(
        draft,
        failed(attempt, { code: 'unreachable', reason: `${attempt.act}: no answer` }),
        isClosing(attempt.act),
      );
    else if (attempt.againMs <= draft.now) {
      const again = { id: draft.ask(attempt.target, 'go', attempt.after), to: 'go' as const };
      put(draft, {
        ...attempt,
        waiting: [...attempt.waiting, again],
        againMs: draft.now + draft.state.config.goPauseMs,
      });
    }
  }
}

function recordOf({ after, target, source }: Attempt): NonNullable<HomeUnit['record']> {
  return { node: target, incarnation: after.incarnation, source };
}

function put(draft: Draft, attempt: Attempt): void {
  const { pid } = attempt.before;
  draft.set('homes', pid, { ...(draft.state.homes.get(pid) ?? NEW_UNIT), attempt });
}

// What these ask need not be heard: who does not hear it finds out.
function isClosing(act: MoveAct): boolean {
  return act === 'finish' || act === 'forget' || act === 'undo';
}

function failed(attempt: Attempt, why: Why): Attempt {
  return isClosing(attempt.act) || attempt.reason !== '' ? attempt : { ...attempt, ...why };
}

function advance(draft: Draft, attempt: Attempt, ok: boolean): void {
  const next = nextAct(attempt.act, { ok, ageMs: 0 }, draft.state.config.freshMs);
  if (next === undefined) close(draft, attempt, isMade(attempt.act));
  else enter(draft, attempt.before.pid, attempt, next);
}

// Begins an act: asks somebody and waits, or looks and goes on at once.
function enter(draft: Draft, pid: number, attempt: Attempt, act: MoveAct): void {
  const {
    now,
    state: { config },
  } = draft;
  if (act === 'look-home') return lookHome(draft, { ...attempt, act });
  if (act === 'commit') {
    draft.act({ kind: 'commit', unit: attempt.after, record: recordOf(attempt) });
    return put(draft, { ...attempt, act, waiting: [], untilMs: Infinity });
  }
  const limitMs =
    act === 'dump' ? config.dumpLimitMs : act === 'hold' ? config.restoreLimitMs : config.askLimitMs;
  if (act === 'dump') suspend(draft, pid);
  put(draft, {
    ...attempt,
    act,
    waiting: ask(draft, attempt, act),
    untilMs: now + limitMs,
    againMs: act === 'finish' ? now + config.goPauseMs : Infinity,
  });
  if (act === 'finish') becomeDeputy(draft, pid);
}

function ask(draft: Draft, attempt: Attempt, act: MoveAct): Waiting[] {
  const { source, target, before, after, limitRunnable } = attempt;
  const say = (to: number, kind: RequestKind, unit: UnitRef, more = {}): Waiting => ({
    id: draft.ask(to, kind, unit, more),
    to: kind,
  });
  switch (act) {
    case 'describe':
      return [say(source, 'describe', before)];
    case 'prepare':
      return [
        say(target, 'prepare', after, {
          peer: source,
          ...(limitRunnable === undefined ? {} : { limitRunnable }),
        }),
      ];
    case 'dump':
      return [say(source, 'dump', before, { peer: target })];
    case 'forget':
      return [say(source, 'thaw', before)];
    case 'undo':
      return [say(target, 'abort', after), say(source, 'thaw', before)];
    case 'finish':
      return [
        say(target, 'go', after),
        ...(endOfSource(attempt) === 'discard' ? [say(source, 'discard', before)] : []),
      ];
    default:
      return [say(target, 'restore', after)]; // hold, hold-again
  }
}

// Nothing may come between this and the commit.
function lookHome(draft: Draft, attempt: Attempt): void {
  const unit = draft.state.homes.get(attempt.before.pid);
  const isAlive = unit !== undefined && !unit.isKilled && mayCommit(unit.record, attempt);
  advance(draft, isAlive ? attempt : failed(attempt, KILLED), isAlive);
}

// While it moves nobody is joined to it, and its host is not given up.
function suspend(draft: Draft, pid: number): void {
  const unit = draft.state.homes.get(pid);
  if (unit !== undefined) draft.set('homes', pid, { ...unit, joinId: 0, joinMs: Infinity });
}

function close(draft: Draft, attempt: Attempt, isDone: boolean): void {
  const {
    before: { pid },
    target,
    asker,
    askerId,
    code = 'failed',
    reason,
  } = attempt;
  draft.reply(
    asker,
    { kind: 'migrate', id: askerId, unit: attempt.before },
    isDone ? {} : { ok: false, code, reason: reason === '' ? `${pid} was not moved to ${target}` : reason },
  );
  const unit = draft.state.homes.get(pid);
  if (unit?.record === undefined) return draft.set('homes', pid, undefined);
  const wasSuspended = unit.joinMs === Infinity; // then its host could not be heard of
  draft.set('homes', pid, {
    ...unit,
    attempt: undefined,
    heardMs: wasSuspended ? draft.awakeMs : unit.heardMs,
  });
  joinHost(draft, pid);
}
