// The target in the model of a hand-off, which reserves, restores, holds, lets run or takes back, and the
// host of a body that runs. What the home's answers mean is target-copy.ts and doubt.ts, as in the agent.
import type { RefusalKind } from '../../../../proto/errors';
import { judgeBody, judgeHeld } from '../../../../scheduler/handoff/doubt';
import type { EndReason, HandoffReply, HandoffRequest } from './messages';
import type { BodyCopy, Draft, PendingCopy, HandoffState } from './state';
import {
  isMeant,
  judgeGo,
  judgeJoin,
  judgePrepare,
  type PendingRef,
} from '../../../../scheduler/handoff/target-copy';
import type { HomeAnswer, UnitRef } from '../../../../scheduler/handoff/unit';

function refOf(pending: PendingCopy | undefined): PendingRef | undefined {
  return pending === undefined
    ? undefined
    : { ...pending.unit, isHeld: pending.stage === 'held', isUndone: false };
}

function find(draft: Draft, unit: UnitRef): PendingCopy | undefined {
  const pending = draft.state.pending.get(unit.pid);
  return isMeant(refOf(pending), unit) ? pending : undefined;
}

/** Prepare. `refusal`: what else speaks against it. */
export function onPrepare(
  draft: Draft,
  home: number,
  request: HandoffRequest,
  refusal: { readonly code: RefusalKind; readonly reason: string } | undefined,
): void {
  const { unit, peer: source = 0 } = request;
  const { state, now } = draft;
  if (refusal !== undefined) return draft.reply(home, request, { ok: false, ...refusal });
  const earlier = state.pending.get(unit.pid);
  if (judgePrepare(earlier?.unit, unit) === 'stale')
    return draft.reply(home, request, {
      ok: false,
      code: 'busy',
      reason: `${unit.pid} is on its way already`,
    });
  if (earlier !== undefined) giveUp(draft, earlier);
  if (state.bodies.has(unit.pid))
    return draft.reply(home, request, { ok: false, code: 'busy', reason: `its PID ${unit.pid} is taken` });
  draft.set('pending', unit.pid, {
    unit,
    home,
    source,
    stage: 'prepared',
    restoreId: 0,
    lookMs: now + state.config.doubtMs,
    askId: 0,
    silentSinceMs: undefined,
  });
  draft.reply(home, request);
}

/** The images have come: it is restored at once, before its home asks for that. */
export function onImages(draft: Draft, source: number, request: HandoffRequest): void {
  const pending = find(draft, request.unit);
  if (pending === undefined)
    return draft.reply(source, request, {
      ok: false,
      code: 'failed',
      reason: `no images of ${request.unit.pid} are expected`,
    });
  if (pending.stage === 'prepared') {
    draft.act({ kind: 'restore', unit: pending.unit, peer: source });
    draft.set('pending', pending.unit.pid, { ...pending, stage: 'restoring' });
  }
  draft.reply(source, request);
}

/** It is restored and held, or that failed. */
export function onRestored(draft: Draft, unit: UnitRef, ok: boolean, reason: string): void {
  const pending = find(draft, unit);
  if (pending?.stage !== 'restoring') return;
  const { home, restoreId } = pending;
  if (ok)
    // before its home may count on it
    draft.act({ kind: 'persist', store: 'bodies', pid: unit.pid, record: { unit, home, isHeld: true } });
  if (restoreId !== 0)
    draft.reply(
      home,
      { kind: 'restore', id: restoreId, unit },
      ok ? {} : { ok: false, code: 'failed', reason },
    );
  if (!ok) return giveUp(draft, pending);
  draft.set('pending', unit.pid, { ...pending, stage: 'held', restoreId: 0, silentSinceMs: undefined });
}

/** Restore: answered when it is held. Asked again, whether it still is. */
export function onRestore(draft: Draft, home: number, request: HandoffRequest): void {
  const pending = find(draft, request.unit);
  if (pending === undefined || pending.stage === 'prepared')
    return draft.reply(home, request, {
      ok: false,
      code: 'failed',
      reason: `${request.unit.pid} is not held`,
    });
  draft.set('pending', request.unit.pid, { ...pending, silentSinceMs: undefined, restoreId: request.id });
  if (pending.stage === 'held') draft.reply(home, request);
}

/** Abort. */
export function onAbort(draft: Draft, home: number, request: HandoffRequest): void {
  const pending = find(draft, request.unit);
  if (pending !== undefined) giveUp(draft, pending);
  draft.reply(home, request);
}

/** Go, or what is as good. False: it is not held here. */
export function go(draft: Draft, unit: UnitRef): boolean {
  const pending = draft.state.pending.get(unit.pid);
  const verdict = judgeGo(draft.state.bodies.get(unit.pid)?.unit.incarnation, refOf(pending), unit);
  if (verdict !== 'go' || pending === undefined) return verdict === 'runs';
  const record = { unit: pending.unit, home: pending.home, isHeld: false };
  draft.act({ kind: 'persist', store: 'bodies', pid: unit.pid, record });
  draft.act({ kind: 'run', unit: pending.unit });
  draft.set('pending', unit.pid, undefined);
  draft.set('bodies', unit.pid, newBody(draft, record.unit, record.home));
  return true;
}

/** A body as it is when it begins, or is found by an agent that begins. */
export function newBody(draft: Draft, unit: UnitRef, home: number, hasExited = false): BodyCopy {
  const {
    now,
    awakeMs,
    state: { config },
  } = draft;
  return {
    unit,
    home,
    isHeld: false,
    hasExited,
    joinedMs: awakeMs,
    lookMs: hasExited ? now : now + config.aloneMs,
    askId: 0,
    silentSinceMs: undefined,
  };
}

// One that stands still asks at once whether it may go on.
function patienceOf({ isStill }: BodyCopy, { config }: HandoffState): number {
  return isStill === true ? 0 : config.aloneMs;
}

/** Join: news of the last commit, and that its home is there. */
export function onJoin(draft: Draft, home: number, request: HandoffRequest): void {
  const { unit } = request;
  const { state, now, awakeMs } = draft;
  const verdict = judgeJoin(
    state.frozen.get(unit.pid)?.unit.incarnation,
    judgeGo(state.bodies.get(unit.pid)?.unit.incarnation, refOf(state.pending.get(unit.pid)), unit),
    unit,
  );
  const frozen = state.frozen.get(unit.pid);
  if (verdict === 'frozen' && frozen?.isWaiting === true)
    draft.set('frozen', unit.pid, { ...frozen, lookMs: now });
  if (verdict === 'join') go(draft, unit);
  const body = draft.state.bodies.get(unit.pid);
  if (verdict === 'join' && body !== undefined && !body.hasExited)
    draft.set('bodies', unit.pid, { ...body, joinedMs: awakeMs, lookMs: now + patienceOf(body, state) });
  draft.reply(
    home,
    request,
    verdict === 'join'
      ? {}
      : { ok: false, code: verdict === 'gone' ? 'not-found' : 'busy', reason: `${unit.pid}: ${verdict}` },
  );
}

/** End: what stood for the body at home is gone. */
export function onEnd(draft: Draft, home: number, request: HandoffRequest): void {
  const body = draft.state.bodies.get(request.unit.pid);
  if (body?.unit.incarnation === request.unit.incarnation) endBody(draft, body, 'ended-at-home');
  draft.reply(home, request);
}

/** A body has ended by itself: its home is told until it answers. */
export function onExited(draft: Draft, pid: number): void {
  const body = draft.state.bodies.get(pid);
  if (body === undefined || body.hasExited) return;
  draft.set('bodies', pid, { ...body, hasExited: true, lookMs: draft.now });
  hostTick(draft);
}

/** The home has heard of the end. */
export function onExitedReply(draft: Draft, reply: HandoffReply): void {
  const body = draft.state.bodies.get(reply.pid);
  if (body?.askId === reply.id && body.hasExited) endBody(draft, body, 'ended-at-home');
}

/** What held a unit, or ran it, died under it. */
export function onDied(draft: Draft, pid: number, incarnation: number): void {
  const pending = draft.state.pending.get(pid);
  const body = draft.state.bodies.get(pid);
  if (pending?.unit.incarnation === incarnation) giveUp(draft, pending);
  if (body?.unit.incarnation === incarnation) forgetBody(draft, body);
}

/** The home's answer, or its silence, to a unit that is not running yet. */
export function onPendingAnswer(draft: Draft, pending: PendingCopy, answer: HomeAnswer | undefined): void {
  const {
    self,
    awakeMs,
    state: { config },
  } = draft;
  const { unit, stage } = pending;
  const silentSinceMs = answer === undefined ? (pending.silentSinceMs ?? awakeMs) : undefined;
  const verdict = judgeHeld(
    { node: self, incarnation: unit.incarnation, isHeld: stage === 'held' },
    answer,
    awakeMs - (silentSinceMs ?? awakeMs),
    config.homeLostMs,
  );
  if (verdict === 'go') go(draft, unit);
  else if (verdict === 'abort') giveUp(draft, pending);
  else draft.set('pending', unit.pid, { ...pending, silentSinceMs, askId: 0 });
}

/** The same to a body that nobody joins. */
export function onBodyAnswer(draft: Draft, body: BodyCopy, answer: HomeAnswer | undefined): void {
  const {
    self,
    awakeMs,
    state: { config, frozen },
  } = draft;
  const { pid, incarnation } = body.unit;
  const verdict = judgeBody(
    { node: self, incarnation, isFrozen: frozen.get(pid)?.unit.incarnation === incarnation },
    answer,
    awakeMs - body.joinedMs,
    config.homeLostMs,
  );
  if (verdict === 'end-silent') endBody(draft, body, 'home-lost');
  else if (verdict === 'end-unknown') endBody(draft, body, 'unknown-at-home');
  else {
    const isStill = verdict === 'wait' ? body.isStill === true : verdict === 'stand-still';
    if (isStill !== (body.isStill === true)) {
      const { unit, home } = body;
      draft.act({ kind: 'persist', store: 'bodies', pid, record: { unit, home, isHeld: false, isStill } });
      draft.act({ kind: isStill ? 'stand-still' : 'thaw', unit });
    }
    draft.set('bodies', pid, { ...body, isStill, askId: 0 });
  }
}

/** What time does to units on their way. */
export function targetTick(draft: Draft): void {
  const {
    now,
    state: { config },
  } = draft;
  for (const [pid, pending] of draft.state.pending) {
    if (pending.lookMs > now) continue;
    if (pending.askId !== 0) onPendingAnswer(draft, pending, undefined);
    const still = draft.state.pending.get(pid);
    if (still !== undefined)
      draft.set('pending', pid, {
        ...still,
        askId: draft.ask(still.home, 'where', still.unit),
        lookMs: now + config.doubtMs,
      });
  }
}

/** What time does to bodies: who is alone asks, who has ended says so. */
export function hostTick(draft: Draft): void {
  const {
    now,
    state: { config },
  } = draft;
  for (const [pid, body] of draft.state.bodies) {
    if (body.lookMs > now) continue;
    if (body.askId !== 0 && !body.hasExited) onBodyAnswer(draft, body, undefined);
    const still = draft.state.bodies.get(pid);
    if (still !== undefined)
      draft.set('bodies', pid, {
        ...still,
        askId: draft.ask(still.home, still.hasExited ? 'exited' : 'where', still.unit),
        lookMs: now + config.doubtMs,
      });
  }
}

// Nothing of it ever ran.
function giveUp(draft: Draft, { unit, stage }: PendingCopy): void {
  draft.act({ kind: 'discard', unit, why: 'given-up' });
  if (stage === 'held') draft.act({ kind: 'persist', store: 'bodies', pid: unit.pid, record: undefined });
  draft.set('pending', unit.pid, undefined);
}

function endBody(draft: Draft, body: BodyCopy, why: EndReason): void {
  draft.act({ kind: 'discard', unit: body.unit, why });
  forgetBody(draft, body);
}

function forgetBody(draft: Draft, { unit: { pid } }: BodyCopy): void {
  draft.act({ kind: 'persist', store: 'bodies', pid, record: undefined });
  draft.set('bodies', pid, undefined);
}
