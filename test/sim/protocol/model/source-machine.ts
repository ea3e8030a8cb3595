// The source in the model of a hand-off: freezes, dumps, sends, waits in doubt, thaws or ends. What it
// listens to and what the home's answers mean is source-copy.ts and doubt.ts, which the agent calls as well.
import { decideFrozen } from '../../../../agent/migration/protocol/in-doubt';
import type { ProtocolReply, ProtocolRequest, Work } from './messages';
import {
  acceptsDiscard,
  acceptsThaw,
  decideDump,
  type FrozenRef,
} from '../../../../agent/migration/protocol/source-copy';
import type { Draft, FrozenCopy } from './state';
import type { HomeAnswer, TreeRef } from '../../../../agent/migration/protocol/types';

function refOf(frozen: FrozenCopy | undefined): FrozenRef | undefined {
  return frozen === undefined
    ? undefined
    : { ...frozen.tree, isOriginal: frozen.isOriginal, isInDoubt: frozen.isInDoubt };
}

// What runs here under this PID: a body, or what was born here and is not away.
function runningGeneration(draft: Draft, pid: number, home: number): number | undefined {
  const guest = draft.state.guests.get(pid);
  if (guest !== undefined) return guest.hasExited ? undefined : guest.tree.generation;
  return home === draft.self && draft.state.homes.get(pid)?.record === undefined ? 0 : undefined;
}

/** Describe: whether the unit could move. */
export function onDescribe(draft: Draft, home: number, request: ProtocolRequest): void {
  const verdict = decideDump(
    runningGeneration(draft, request.tree.pid, home),
    refOf(draft.state.frozen.get(request.tree.pid)),
    request.tree,
  );
  draft.reply(
    home,
    request,
    verdict === 'dump' ? {} : { ok: false, refusalKind: verdict, reason: `${request.tree.pid}: ${verdict}` },
  );
}

/** Dump: recorded before the first process is frozen. */
export function onDump(draft: Draft, home: number, request: ProtocolRequest): void {
  const { tree, peer: target = 0 } = request;
  const { pid, generation } = tree;
  const verdict = decideDump(runningGeneration(draft, pid, home), refOf(draft.state.frozen.get(pid)), tree);
  if (verdict !== 'dump')
    return draft.reply(home, request, { ok: false, refusalKind: verdict, reason: `${pid}: ${verdict}` });
  const record = { tree, home, target, isOriginal: generation === 0 };
  draft.emit({ kind: 'persist', store: 'frozen', pid, record });
  draft.emit({ kind: 'freeze', tree, peer: target });
  draft.set('frozen', pid, {
    ...record,
    isInDoubt: false,
    dumpId: request.id,
    imagesId: 0,
    deadlineMs: Infinity,
    nextPollMs: Infinity,
    queryId: 0,
    silentSinceMs: undefined,
  });
}

/** Freeze, dump or become-deputy has come to its end. */
export function onSourceDone(draft: Draft, work: Work, tree: TreeRef, ok: boolean, reason: string): void {
  const frozen = draft.state.frozen.get(tree.pid);
  if (frozen === undefined || frozen.isInDoubt || frozen.tree.migrationId !== tree.migrationId) return;
  if (work === 'become-deputy')
    return ok ? removeFrozen(draft, frozen) : enterInDoubt(draft, frozen, draft.state.config.injectRetryMs);
  if (!ok) return failDump(draft, frozen, reason);
  if (work === 'freeze') return draft.emit({ kind: 'dump', tree, peer: frozen.target });
  const imagesId = draft.request(frozen.target, 'images', { ...tree, generation: tree.generation + 1 });
  draft.set('frozen', tree.pid, {
    ...frozen,
    imagesId,
    deadlineMs: draft.now + draft.state.config.imagesTimeoutMs,
  });
}

/** The target has the images, or will not take them. */
export function onImagesReply(draft: Draft, reply: ProtocolReply): void {
  const frozen = draft.state.frozen.get(reply.pid);
  if (frozen === undefined || frozen.imagesId !== reply.id || frozen.isInDoubt) return;
  if (!reply.ok) return failDump(draft, frozen, reply.reason);
  draft.reply(frozen.home, { kind: 'dump', id: frozen.dumpId, tree: frozen.tree });
  enterInDoubt(draft, frozen, draft.state.config.inDoubtPollMs);
}

/** Thaw: heard by the copy it is meant for. Whoever says it is answered in any case. */
export function onThaw(draft: Draft, home: number, request: ProtocolRequest): void {
  const frozen = draft.state.frozen.get(request.tree.pid);
  if (frozen !== undefined && acceptsThaw(refOf(frozen), request.tree)) thaw(draft, frozen);
  draft.reply(home, request);
}

/** Discard, the same. */
export function onDiscard(draft: Draft, home: number, request: ProtocolRequest): void {
  const frozen = draft.state.frozen.get(request.tree.pid);
  if (frozen !== undefined && acceptsDiscard(refOf(frozen), request.tree.generation)) discard(draft, frozen);
  draft.reply(home, request);
}

/** After the commit of a first move, at home: the original becomes its deputy. */
export function becomeDeputy(draft: Draft, pid: number): void {
  const frozen = draft.state.frozen.get(pid);
  if (frozen?.isOriginal !== true || !frozen.isInDoubt) return;
  draft.emit({ kind: 'become-deputy', tree: frozen.tree, peer: frozen.target });
  draft.set('frozen', pid, { ...frozen, isInDoubt: false, nextPollMs: Infinity });
}

/** The home's answer to a frozen copy in doubt. */
export function onFrozenAnswer(draft: Draft, frozen: FrozenCopy, answer: HomeAnswer | undefined): void {
  if (!frozen.isInDoubt) return; // told meanwhile
  const verdict = decideFrozen({ node: draft.self, generation: frozen.tree.generation }, answer);
  if (verdict === 'thaw') thaw(draft, frozen);
  else if (verdict === 'end' && frozen.isOriginal) becomeDeputy(draft, frozen.tree.pid);
  else if (verdict === 'end') discard(draft, frozen);
}

/** What time does to frozen copies: images that do not get through are given up, and who waits asks. */
export function sourceTick(draft: Draft): void {
  const {
    now,
    state: { config },
  } = draft;
  for (const [pid, frozen] of draft.state.frozen) {
    if (!frozen.isInDoubt && frozen.deadlineMs <= now)
      failDump(draft, frozen, 'the images could not be sent');
    if (!frozen.isInDoubt || frozen.nextPollMs > now) continue;
    if (!frozen.isOriginal && draft.state.guests.get(pid)?.tree.generation !== frozen.tree.generation)
      removeFrozen(draft, frozen); // it was ended as a body
    else
      draft.set('frozen', pid, {
        ...frozen,
        queryId: draft.request(frozen.home, 'where', frozen.tree),
        nextPollMs: now + config.inDoubtPollMs,
      });
  }
}

/** It waits for others to decide, and asks after a while. */
function enterInDoubt(draft: Draft, frozen: FrozenCopy, delayMs: number): void {
  draft.set('frozen', frozen.tree.pid, {
    ...frozen,
    isInDoubt: true,
    deadlineMs: Infinity,
    nextPollMs: draft.now + delayMs,
  });
}

function failDump(draft: Draft, frozen: FrozenCopy, reason: string): void {
  draft.reply(
    frozen.home,
    { kind: 'dump', id: frozen.dumpId, tree: frozen.tree },
    { ok: false, refusalKind: 'failed', reason },
  );
  thaw(draft, frozen);
}

// Whoever calls knows that it is not, and will not be, committed elsewhere.
function thaw(draft: Draft, frozen: FrozenCopy): void {
  draft.emit({ kind: 'thaw', tree: frozen.tree });
  removeFrozen(draft, frozen);
}

function discard(draft: Draft, frozen: FrozenCopy): void {
  const { pid } = frozen.tree;
  draft.emit({ kind: 'discard', tree: frozen.tree, endReason: 'moved' });
  draft.emit({ kind: 'persist', store: 'guests', pid, record: undefined });
  draft.set('guests', pid, undefined);
  removeFrozen(draft, frozen);
}

function removeFrozen(draft: Draft, { tree: { pid } }: FrozenCopy): void {
  draft.emit({ kind: 'persist', store: 'frozen', pid, record: undefined });
  draft.set('frozen', pid, undefined);
}
