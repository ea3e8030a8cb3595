// The coordinator's role in the migration protocol model (step.ts). The home node of a process tree, where
// the tree started, runs each migration through the agent's own state machine (commit-steps.ts), and commits
// by writing the home record (home-record.ts). home-monitor.ts maintains the record between migrations.
import type { RefusalKind } from '../../../../proto/errors';
import { isFinalStep, nextStep, type CommitStep } from '../../../../agent/migration/protocol/commit-steps';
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

/** Handles a `migrate` request from any node. Allows only one migration of a tree at a time. */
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

/** Handles a `where` query: replies with the committed location, and whether a migration is in progress. */
export function onWhere(draft: Draft, requester: number, request: ProtocolRequest): void {
  const tree = draft.state.homes.get(request.tree.pid);
  draft.reply(requester, request, { answer: locate(tree?.record, tree?.attempt !== undefined) });
}

/** Handles the reply to a request of the current step. Ignores replies to earlier steps and attempts. */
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

/** Handles the completion or failure of the commit record's write. */
export function onCommitted(draft: Draft, ref: TreeRef, ok: boolean): void {
  const tree = draft.state.homes.get(ref.pid);
  const attempt = tree?.attempt;
  if (tree === undefined || attempt?.step !== 'commit' || attempt.after.migrationId !== ref.migrationId)
    return;
  // The process was killed during the write, and its record has already been deleted.
  if (tree.isKilled) return advance(draft, withFailure(attempt, KILLED), false);
  if (ok) draft.set('homes', ref.pid, { ...tree, record: recordOf(attempt) });
  advance(
    draft,
    ok ? attempt : withFailure(attempt, { refusalKind: 'failed', reason: 'the record could not be written' }),
    ok,
  );
}

/**
 * Handles the timers of migration attempts: ends a step that has timed out, and resends an unanswered
 * `resume`.
 */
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

function withFailure(attempt: Attempt, failure: Failure): Attempt {
  return isFinalStep(attempt.step) || attempt.reason !== '' ? attempt : { ...attempt, ...failure };
}

function advance(draft: Draft, attempt: Attempt, ok: boolean): void {
  const next = nextStep(attempt.step, { ok, voteAgeMs: 0 }, draft.state.config.pausedRecheckAfterMs);
  if (next === undefined) finishAttempt(draft, attempt, attempt.step === 'finish');
  else enterStep(draft, attempt.before.pid, attempt, next);
}

// Starts a step. Most steps send requests and wait for the replies; `check-home` completes immediately.
function enterStep(draft: Draft, pid: number, attempt: Attempt, step: CommitStep): void {
  const {
    now,
    state: { config },
  } = draft;
  // The model has no files, locks or sockets to prepare.
  if (step === 'prepare-participants') return advance(draft, { ...attempt, step }, true);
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

function sendStepRequests(draft: Draft, attempt: Attempt, step: CommitStep): PendingRequest[] {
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
    case 'cancel':
      return [send(source, 'thaw', before)];
    case 'roll-back':
      return [send(target, 'abort', after), send(source, 'thaw', before)];
    case 'finish':
      return [
        send(target, 'resume', after),
        ...(sourceCleanupKind(attempt) === 'discard' ? [send(source, 'discard', before)] : []),
      ];
    default:
      return [send(target, 'restore', after)]; // await-paused, recheck-paused
  }
}

// Checks that the process has not been killed and its record is unchanged. The commit must follow in the same
// state machine step, with no event in between.
function checkAliveAtHome(draft: Draft, attempt: Attempt): void {
  const tree = draft.state.homes.get(attempt.before.pid);
  const isAlive = tree !== undefined && !tree.isKilled && mayCommit(tree.record, attempt);
  advance(draft, isAlive ? attempt : withFailure(attempt, KILLED), isAlive);
}

// During a migration, suspends the periodic `join` requests (the home node's heartbeats to the node that runs
// the tree; see home-monitor.ts). The timeout for that node's silence is thereby suspended too.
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
  // While `join` requests were suspended, the remote node's silence must not count toward the timeout.
  const wasSuspended = tree.nextJoinMs === Infinity;
  draft.set('homes', pid, {
    ...tree,
    attempt: undefined,
    lastContactMs: wasSuspended ? draft.awakeMs : tree.lastContactMs,
  });
  joinRemote(draft, pid);
}
