// The target node's role in the migration protocol model (step.ts). The target prepares for a process tree,
// restores it, and keeps it paused until the home node (the coordinator) commits or aborts. This file also
// supervises the tree once it runs as a "guest". The decisions come from target-copy.ts and in-doubt.ts in
// agent/migration/protocol/, which the real agent also uses.
import type { RefusalKind } from '../../../../proto/errors';
import { decideGuest, decidePaused } from '../../../../agent/migration/protocol/in-doubt';
import type { EndReason, ProtocolReply, ProtocolRequest } from './messages';
import type { GuestCopy, Draft, PendingCopy, ProtocolState } from './state';
import {
  matchesPending,
  decideResume,
  decideJoin,
  decidePrepare,
  type PendingRef,
} from '../../../../agent/migration/protocol/target-copy';
import type { HomeAnswer, TreeRef } from '../../../../agent/migration/protocol/types';

function refOf(pending: PendingCopy | undefined): PendingRef | undefined {
  return pending === undefined
    ? undefined
    : { ...pending.tree, isPaused: pending.stage === 'paused', isRolledBack: false };
}

function findPending(draft: Draft, tree: TreeRef): PendingCopy | undefined {
  const pending = draft.state.pending.get(tree.pid);
  return matchesPending(refOf(pending), tree) ? pending : undefined;
}

/**
 * Handles `prepare`. `refusal` is set if the node declines for a reason outside the protocol, such as load.
 */
export function onPrepare(
  draft: Draft,
  home: number,
  request: ProtocolRequest,
  refusal: { readonly refusalKind: RefusalKind; readonly reason: string } | undefined,
): void {
  const { tree, peer: source = 0 } = request;
  const { state, now } = draft;
  if (refusal !== undefined) return draft.reply(home, request, { ok: false, ...refusal });
  const earlier = state.pending.get(tree.pid);
  if (decidePrepare(earlier?.tree, tree) === 'stale')
    return draft.reply(home, request, {
      ok: false,
      refusalKind: 'busy',
      reason: `${tree.pid} is already arriving`,
    });
  if (earlier !== undefined) abortArrival(draft, earlier);
  if (state.guests.has(tree.pid))
    return draft.reply(home, request, {
      ok: false,
      refusalKind: 'busy',
      reason: `PID ${tree.pid} is in use`,
    });
  draft.set('pending', tree.pid, {
    tree,
    home,
    source,
    stage: 'prepared',
    restoreId: 0,
    nextPollMs: now + state.config.inDoubtPollMs,
    queryId: 0,
    silentSinceMs: undefined,
  });
  draft.reply(home, request);
}

/**
 * Handles `images`. Starts the restore immediately, without waiting for the home node's `restore` request.
 */
export function onImages(draft: Draft, source: number, request: ProtocolRequest): void {
  const pending = findPending(draft, request.tree);
  if (pending === undefined)
    return draft.reply(source, request, {
      ok: false,
      refusalKind: 'failed',
      reason: `no images of ${request.tree.pid} are expected`,
    });
  if (pending.stage === 'prepared') {
    draft.emit({ kind: 'restore', tree: pending.tree, peer: source });
    draft.set('pending', pending.tree.pid, { ...pending, stage: 'restoring' });
  }
  draft.reply(source, request);
}

/** Handles the end of a restore. On success the copy is paused; on failure the arrival is aborted. */
export function onRestored(draft: Draft, tree: TreeRef, ok: boolean, reason: string): void {
  const pending = findPending(draft, tree);
  if (pending?.stage !== 'restoring') return;
  const { home, restoreId } = pending;
  if (ok)
    // Write the record before replying, because the home node may commit as soon as it has the reply.
    draft.emit({ kind: 'persist', store: 'guests', pid: tree.pid, record: { tree, home, isPaused: true } });
  if (restoreId !== 0)
    draft.reply(
      home,
      { kind: 'restore', id: restoreId, tree },
      ok ? {} : { ok: false, refusalKind: 'failed', reason },
    );
  if (!ok) return abortArrival(draft, pending);
  draft.set('pending', tree.pid, { ...pending, stage: 'paused', restoreId: 0, silentSinceMs: undefined });
}

/**
 * Handles `restore`: replies once the copy is restored and paused. A repeated request checks that the paused
 * copy still exists.
 */
export function onRestore(draft: Draft, home: number, request: ProtocolRequest): void {
  const pending = findPending(draft, request.tree);
  if (pending === undefined || pending.stage === 'prepared')
    return draft.reply(home, request, {
      ok: false,
      refusalKind: 'failed',
      reason: `${request.tree.pid} is not paused on this node`,
    });
  draft.set('pending', request.tree.pid, { ...pending, silentSinceMs: undefined, restoreId: request.id });
  if (pending.stage === 'paused') draft.reply(home, request);
}

/** Handles `abort`: discards the pending copy of the same migration attempt, and always replies. */
export function onAbort(draft: Draft, home: number, request: ProtocolRequest): void {
  const pending = findPending(draft, request.tree);
  if (pending !== undefined) abortArrival(draft, pending);
  draft.reply(home, request);
}

/**
 * Resumes a paused copy after the commit. A `resume` request, a `join` request or the reply to a poll can
 * each prove the commit.
 *
 * @returns false if this node has neither a paused nor a running copy of that generation
 */
export function resume(draft: Draft, tree: TreeRef): boolean {
  const pending = draft.state.pending.get(tree.pid);
  const verdict = decideResume(draft.state.guests.get(tree.pid)?.tree.generation, refOf(pending), tree);
  if (verdict !== 'resume' || pending === undefined) return verdict === 'runs';
  const record = { tree: pending.tree, home: pending.home, isPaused: false };
  draft.emit({ kind: 'persist', store: 'guests', pid: tree.pid, record });
  draft.emit({ kind: 'run', tree: pending.tree });
  draft.set('pending', tree.pid, undefined);
  draft.set('guests', tree.pid, newGuest(draft, record.tree, record.home));
  return true;
}

/** Returns the initial state of a guest that has just resumed, or that a restarted agent has adopted. */
export function newGuest(draft: Draft, tree: TreeRef, home: number, hasExited = false): GuestCopy {
  const {
    now,
    awakeMs,
    state: { config },
  } = draft;
  return {
    tree,
    home,
    isPaused: false,
    hasExited,
    joinedMs: awakeMs,
    nextPollMs: hasExited ? now : now + config.detachedTimeoutMs,
    queryId: 0,
    silentSinceMs: undefined,
  };
}

// Returns the delay before a guest's next `where` poll, which asks the home node where the tree should run. A
// guest that was suspended while the home node was silent polls immediately, to learn whether it may resume.
function pollDelayOf({ isSuspended }: GuestCopy, { config }: ProtocolState): number {
  return isSuspended === true ? 0 : config.detachedTimeoutMs;
}

/**
 * Handles `join`, the home node's heartbeat. A `join` also proves that its generation has committed, and so
 * resumes a paused copy.
 */
export function onJoin(draft: Draft, home: number, request: ProtocolRequest): void {
  const { tree } = request;
  const { state, now, awakeMs } = draft;
  const verdict = decideJoin(
    state.frozen.get(tree.pid)?.tree.generation,
    decideResume(state.guests.get(tree.pid)?.tree.generation, refOf(state.pending.get(tree.pid)), tree),
    tree,
  );
  const frozen = state.frozen.get(tree.pid);
  if (verdict === 'frozen' && frozen?.isInDoubt === true)
    draft.set('frozen', tree.pid, { ...frozen, nextPollMs: now });
  if (verdict === 'join') resume(draft, tree);
  const guest = draft.state.guests.get(tree.pid);
  if (verdict === 'join' && guest !== undefined && !guest.hasExited)
    draft.set('guests', tree.pid, {
      ...guest,
      joinedMs: awakeMs,
      nextPollMs: now + pollDelayOf(guest, state),
    });
  draft.reply(
    home,
    request,
    verdict === 'join'
      ? {}
      : {
          ok: false,
          refusalKind: verdict === 'gone' ? 'not-found' : 'busy',
          reason: `${tree.pid}: ${verdict}`,
        },
  );
}

/** Handles `end`: kills the guest, because its deputy (the stand-in on the home node) is gone. */
export function onEnd(draft: Draft, home: number, request: ProtocolRequest): void {
  const guest = draft.state.guests.get(request.tree.pid);
  if (guest?.tree.generation === request.tree.generation) endGuest(draft, guest, 'ended-at-home');
  draft.reply(home, request);
}

/** Handles a guest's exit. Reports the exit to the home node repeatedly, until the home node replies. */
export function onExited(draft: Draft, pid: number): void {
  const guest = draft.state.guests.get(pid);
  if (guest === undefined || guest.hasExited) return;
  draft.set('guests', pid, { ...guest, hasExited: true, nextPollMs: draft.now });
  guestTick(draft);
}

/** Removes an exited guest after the home node has acknowledged the exit. */
export function onExitedReply(draft: Draft, reply: ProtocolReply): void {
  const guest = draft.state.guests.get(reply.pid);
  if (guest?.queryId === reply.id && guest.hasExited) endGuest(draft, guest, 'ended-at-home');
}

/**
 * Handles the death of the shim (the parent process) of a paused or running copy, which destroys the copy.
 */
export function onDied(draft: Draft, pid: number, generation: number): void {
  const pending = draft.state.pending.get(pid);
  const guest = draft.state.guests.get(pid);
  if (pending?.tree.generation === generation) abortArrival(draft, pending);
  if (guest?.tree.generation === generation) removeGuest(draft, guest);
}

/**
 * Applies the result of a `where` poll to a copy that is not running yet. `answer` is undefined if the home
 * node did not reply.
 */
export function onPendingAnswer(draft: Draft, pending: PendingCopy, answer: HomeAnswer | undefined): void {
  const {
    self,
    awakeMs,
    state: { config },
  } = draft;
  const { tree, stage } = pending;
  const silentSinceMs = answer === undefined ? (pending.silentSinceMs ?? awakeMs) : undefined;
  const verdict = decidePaused(
    { node: self, generation: tree.generation, isPaused: stage === 'paused' },
    answer,
    awakeMs - (silentSinceMs ?? awakeMs),
    config.homeTimeoutMs,
  );
  if (verdict === 'resume') resume(draft, tree);
  else if (verdict === 'abort') abortArrival(draft, pending);
  else draft.set('pending', tree.pid, { ...pending, silentSinceMs, queryId: 0 });
}

/**
 * Applies the result of a `where` poll to a guest that has stopped receiving `join` requests. The guest is
 * killed, suspended, resumed or left unchanged. `answer` is undefined if the home node did not reply.
 */
export function onGuestAnswer(draft: Draft, guest: GuestCopy, answer: HomeAnswer | undefined): void {
  const {
    self,
    awakeMs,
    state: { config, frozen },
  } = draft;
  const { pid, generation } = guest.tree;
  const verdict = decideGuest(
    { node: self, generation, isFrozen: frozen.get(pid)?.tree.generation === generation },
    answer,
    awakeMs - guest.joinedMs,
    config.homeTimeoutMs,
  );
  if (verdict === 'end-silent') endGuest(draft, guest, 'home-lost');
  else if (verdict === 'end-unknown') endGuest(draft, guest, 'unknown-at-home');
  else {
    const isSuspended = verdict === 'wait' ? guest.isSuspended === true : verdict === 'suspend';
    if (isSuspended !== (guest.isSuspended === true)) {
      const { tree, home } = guest;
      draft.emit({
        kind: 'persist',
        store: 'guests',
        pid,
        record: { tree, home, isPaused: false, isSuspended },
      });
      draft.emit({ kind: isSuspended ? 'suspend' : 'thaw', tree });
    }
    draft.set('guests', pid, { ...guest, isSuspended, queryId: 0 });
  }
}

/** Handles the timers of incoming copies: polls the home node for the migration's outcome. */
export function targetTick(draft: Draft): void {
  const {
    now,
    state: { config },
  } = draft;
  for (const [pid, pending] of draft.state.pending) {
    if (pending.nextPollMs > now) continue;
    if (pending.queryId !== 0) onPendingAnswer(draft, pending, undefined);
    const current = draft.state.pending.get(pid);
    if (current !== undefined)
      draft.set('pending', pid, {
        ...current,
        queryId: draft.request(current.home, 'where', current.tree),
        nextPollMs: now + config.inDoubtPollMs,
      });
  }
}

/**
 * Handles the timers of guests. A guest without recent `join` requests polls its home node, and an exited
 * guest repeats its exit report.
 */
export function guestTick(draft: Draft): void {
  const {
    now,
    state: { config },
  } = draft;
  for (const [pid, guest] of draft.state.guests) {
    if (guest.nextPollMs > now) continue;
    if (guest.queryId !== 0 && !guest.hasExited) onGuestAnswer(draft, guest, undefined);
    const current = draft.state.guests.get(pid);
    if (current !== undefined)
      draft.set('guests', pid, {
        ...current,
        queryId: draft.request(current.home, current.hasExited ? 'exited' : 'where', current.tree),
        nextPollMs: now + config.inDoubtPollMs,
      });
  }
}

// Discards an incoming copy, which is safe because the copy has never run.
function abortArrival(draft: Draft, { tree, stage }: PendingCopy): void {
  draft.emit({ kind: 'discard', tree, endReason: 'given-up' });
  if (stage === 'paused') draft.emit({ kind: 'persist', store: 'guests', pid: tree.pid, record: undefined });
  draft.set('pending', tree.pid, undefined);
}

function endGuest(draft: Draft, guest: GuestCopy, endReason: EndReason): void {
  draft.emit({ kind: 'discard', tree: guest.tree, endReason });
  removeGuest(draft, guest);
}

function removeGuest(draft: Draft, { tree: { pid } }: GuestCopy): void {
  draft.emit({ kind: 'persist', store: 'guests', pid, record: undefined });
  draft.set('guests', pid, undefined);
}
