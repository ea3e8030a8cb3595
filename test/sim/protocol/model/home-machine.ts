// The home in the model of a hand-off: walks each move through its acts (coordination.ts) and commits it
// (home-record.ts). What keeps the record true between moves is home-watch.ts.
import type { RefusalKind } from '../../../../proto/errors';
import { isCommitted, nextStep, type MigrationStep } from './coordination';
import {
  sourceCleanupKind,
  locate,
  mayCommit,
  planMigration,
} from '../../../../agent/migration/protocol/home-record';
import { joinRemote, NEW_TREE } from './home-monitor';
import type { ProtocolReply, ProtocolRequest, RequestKind } from './messages';
import { becomeDeputy } from './source-machine';
import type { Attempt, Draft, HomeTree, PendingRequest } from './state';
import type { TreeRef } from '../../../../agent/migration/protocol/types';

interface Failure {
  readonly refusalKind: RefusalKind;
  readonly reason: string;
}

const KILLED: Failure = { refusalKind: 'not-found', reason: 'the process was killed during the migration' };

/** Migrate: anybody's wish. One move of a unit at a time. */
export function onMigrate(draft: Draft, requester: number, request: ProtocolRequest): void {
  const {
    tree: { pid },
    peer: target = 0,
  } = request;
  const tree = draft.state.homes.get(pid) ?? { ...NEW_TREE, lastContactMs: draft.awakeMs };
  if (tree.attempt !== undefined)
    return draft.reply(requester, request, {
      ok: false,
      refusalKind: 'busy',
      reason: `${pid} is already migrating`,
    });
  const plan = planMigration(draft.self, tree.record, { pid, target, migrationId: draft.nextId() });
  if (plan.source === target) return draft.reply(requester, request, { reason: 'already on the target' });
  const attempt: Attempt = {
    ...plan,
    step: 'describe',
    waiting: [],
    deadlineMs: 0,
    retryAtMs: Infinity,
    requester,
    requestId: request.id,
    limitRunnable: request.limitRunnable,
    refusalKind: undefined,
    reason: '',
  };
  draft.set('homes', pid, tree);
  enterStep(draft, pid, attempt, 'describe');
}

/** Where: what the home has decided, and whether it is deciding. */
export function onWhere(draft: Draft, requester: number, request: ProtocolRequest): void {
  const tree = draft.state.homes.get(request.tree.pid);
  draft.reply(requester, request, { answer: locate(tree?.record, tree?.attempt !== undefined) });
}

/** The answer to one of the acts' requests. Another attempt's is not waited for any more. */
export function onStepReply(draft: Draft, reply: ProtocolReply): void {
  const attempt = draft.state.homes.get(reply.pid)?.attempt;
  if (attempt === undefined || !attempt.waiting.some(({ id }) => id === reply.id)) return;
  const waiting = attempt.waiting.filter(({ to }) => to !== reply.to);
  const updated =
    reply.ok || isFinalStep(attempt.step)
      ? attempt
      : { ...attempt, refusalKind: reply.refusalKind ?? 'failed', reason: reply.reason };
  if (waiting.length > 0)
    storeAttempt(draft, { ...updated, waiting, retryAtMs: nextRetryMs(attempt, waiting) });
  else advance(draft, { ...updated, waiting }, reply.ok || isFinalStep(attempt.step));
}

function nextRetryMs({ retryAtMs }: Attempt, waiting: readonly PendingRequest[]): number {
  return waiting.some(({ to }) => to === 'resume') ? retryAtMs : Infinity;
}

/** The record is on disk, or the disk refused. */
export function onCommitted(draft: Draft, ref: TreeRef, ok: boolean): void {
  const tree = draft.state.homes.get(ref.pid);
  const attempt = tree?.attempt;
  if (tree === undefined || attempt?.step !== 'commit' || attempt.after.migrationId !== ref.migrationId)
    return;
  // meanwhile; the record went at once
  if (tree.isKilled) return advance(draft, withFailure(attempt, KILLED), false);
  if (ok) draft.set('homes', ref.pid, { ...tree, record: recordOf(attempt) });
  advance(
    draft,
    ok ? attempt : withFailure(attempt, { refusalKind: 'failed', reason: 'the record could not be written' }),
    ok,
  );
}

/** What time does to moves: no answer is an answer, and Go is said again. */
export function attemptsTick(draft: Draft): void {
  for (const { attempt } of draft.state.homes.values()) {
    if (attempt === undefined) continue;
    if (attempt.deadlineMs <= draft.now)
      advance(
        draft,
        withFailure(attempt, { refusalKind: 'unreachable', reason: `${attempt.step} timed out` }),
        isFinalStep(attempt.step),
      );
    else if (attempt.retryAtMs <= draft.now) {
      const retry = { id: draft.request(attempt.target, 'resume', attempt.after), to: 'resume' as const };
      storeAttempt(draft, {
        ...attempt,
        waiting: [...attempt.waiting, retry],
        retryAtMs: draft.now + draft.state.config.resumeRetryMs,
      });
    }
  }
}

function recordOf({ after, target, source }: Attempt): NonNullable<HomeTree['record']> {
  return { node: target, generation: after.generation, source };
}

function storeAttempt(draft: Draft, attempt: Attempt): void {
  const { pid } = attempt.before;
  draft.set('homes', pid, { ...(draft.state.homes.get(pid) ?? NEW_TREE), attempt });
}

// What these ask need not be heard: who does not hear it finds out.
function isFinalStep(step: MigrationStep): boolean {
  return step === 'finish' || step === 'forget' || step === 'roll-back';
}

function withFailure(attempt: Attempt, failure: Failure): Attempt {
  return isFinalStep(attempt.step) || attempt.reason !== '' ? attempt : { ...attempt, ...failure };
}

function advance(draft: Draft, attempt: Attempt, ok: boolean): void {
  const next = nextStep(attempt.step, { ok, ageMs: 0 }, draft.state.config.pausedRecheckAfterMs);
  if (next === undefined) finishAttempt(draft, attempt, isCommitted(attempt.step));
  else enterStep(draft, attempt.before.pid, attempt, next);
}

// Begins an act: asks somebody and waits, or looks and goes on at once.
function enterStep(draft: Draft, pid: number, attempt: Attempt, step: MigrationStep): void {
  const {
    now,
    state: { config },
  } = draft;
  if (step === 'check-home') return checkAliveAtHome(draft, { ...attempt, step });
  if (step === 'commit') {
    draft.emit({ kind: 'commit', tree: attempt.after, record: recordOf(attempt) });
    return storeAttempt(draft, { ...attempt, step, waiting: [], deadlineMs: Infinity });
  }
  const timeoutMs =
    step === 'dump'
      ? config.dumpTimeoutMs
      : step === 'await-paused'
        ? config.restoreTimeoutMs
        : config.rpcTimeoutMs;
  if (step === 'dump') suspendJoins(draft, pid);
  storeAttempt(draft, {
    ...attempt,
    step,
    waiting: sendStepRequests(draft, attempt, step),
    deadlineMs: now + timeoutMs,
    retryAtMs: step === 'finish' ? now + config.resumeRetryMs : Infinity,
  });
  if (step === 'finish') becomeDeputy(draft, pid);
}

function sendStepRequests(draft: Draft, attempt: Attempt, step: MigrationStep): PendingRequest[] {
  const { source, target, before, after, limitRunnable } = attempt;
  const send = (to: number, kind: RequestKind, tree: TreeRef, extra = {}): PendingRequest => ({
    id: draft.request(to, kind, tree, extra),
    to: kind,
  });
  switch (step) {
    case 'describe':
      return [send(source, 'describe', before)];
    case 'prepare':
      return [
        send(target, 'prepare', after, {
          peer: source,
          ...(limitRunnable === undefined ? {} : { limitRunnable }),
        }),
      ];
    case 'dump':
      return [send(source, 'dump', before, { peer: target })];
    case 'forget':
      return [send(source, 'thaw', before)];
    case 'roll-back':
      return [send(target, 'abort', after), send(source, 'thaw', before)];
    case 'finish':
      return [
        send(target, 'resume', after),
        ...(sourceCleanupKind(attempt) === 'discard' ? [send(source, 'discard', before)] : []),
      ];
    default:
      return [send(target, 'restore', after)]; // hold, hold-again
  }
}

// Nothing may come between this and the commit.
function checkAliveAtHome(draft: Draft, attempt: Attempt): void {
  const tree = draft.state.homes.get(attempt.before.pid);
  const isAlive = tree !== undefined && !tree.isKilled && mayCommit(tree.record, attempt);
  advance(draft, isAlive ? attempt : withFailure(attempt, KILLED), isAlive);
}

// While it moves nobody is joined to it, and its host is not given up.
function suspendJoins(draft: Draft, pid: number): void {
  const tree = draft.state.homes.get(pid);
  if (tree !== undefined) draft.set('homes', pid, { ...tree, joinId: 0, nextJoinMs: Infinity });
}

function finishAttempt(draft: Draft, attempt: Attempt, succeeded: boolean): void {
  const {
    before: { pid },
    target,
    requester,
    requestId,
    refusalKind = 'failed',
    reason,
  } = attempt;
  draft.reply(
    requester,
    { kind: 'migrate', id: requestId, tree: attempt.before },
    succeeded
      ? {}
      : { ok: false, refusalKind, reason: reason === '' ? `${pid} did not migrate to ${target}` : reason },
  );
  const tree = draft.state.homes.get(pid);
  if (tree?.record === undefined) return draft.set('homes', pid, undefined);
  const wasSuspended = tree.nextJoinMs === Infinity; // then its host could not be heard of
  draft.set('homes', pid, {
    ...tree,
    attempt: undefined,
    lastContactMs: wasSuspended ? draft.awakeMs : tree.lastContactMs,
  });
  joinRemote(draft, pid);
}
