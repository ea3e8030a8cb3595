// The source node's role in the migration protocol model (step.ts). The source freezes and dumps a process
// tree, sends the images, and then waits "in doubt" until the home node (the coordinator) decides whether the
// frozen copy is thawed or discarded. The decisions come from source-copy.ts and in-doubt.ts in
// agent/migration/protocol/, which the real agent also uses.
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

// Returns the generation that runs on this node under the PID: a guest's generation, 0 for a process that has
// never left this node, or undefined if neither exists.
function runningGeneration(draft: Draft, pid: number, home: number): number | undefined {
  const guest = draft.state.guests.get(pid);
  if (guest !== undefined) return guest.hasExited ? undefined : guest.tree.generation;
  return home === draft.self && draft.state.homes.get(pid)?.record === undefined ? 0 : undefined;
}

/** Handles `describe`: replies whether the tree could be dumped on this node. */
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

/** Handles `dump`. Records the frozen copy on disk before freezing the tree. */
export function onDump(draft: Draft, home: number, request: ProtocolRequest): void {
  const { tree, peer: target = 0, targetGeneration = 0 } = request;
  const { pid, generation } = tree;
  const verdict = decideDump(runningGeneration(draft, pid, home), refOf(draft.state.frozen.get(pid)), tree);
  if (verdict !== 'dump')
    return draft.reply(home, request, { ok: false, refusalKind: verdict, reason: `${pid}: ${verdict}` });
  const record = { tree, home, target, targetGeneration, isOriginal: generation === 0 };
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

/** Handles the completion or failure of a `freeze`, `dump` or `become-deputy` operation. */
export function onSourceDone(draft: Draft, work: Work, tree: TreeRef, ok: boolean, reason: string): void {
  const frozen = draft.state.frozen.get(tree.pid);
  if (frozen === undefined || frozen.isInDoubt || frozen.tree.migrationId !== tree.migrationId) return;
  if (work === 'become-deputy')
    return ok ? removeFrozen(draft, frozen) : enterInDoubt(draft, frozen, draft.state.config.injectRetryMs);
  if (!ok) return failDump(draft, frozen, reason);
  if (work === 'freeze') return draft.emit({ kind: 'dump', tree, peer: frozen.target });
  const imagesId = draft.request(frozen.target, 'images', { ...tree, generation: frozen.targetGeneration });
  draft.set('frozen', tree.pid, {
    ...frozen,
    imagesId,
    deadlineMs: draft.now + draft.state.config.imagesTimeoutMs,
  });
}

/**
 * Handles the target's reply to `images`. On success the frozen copy is in doubt; on failure the copy is
 * thawed.
 */
export function onImagesReply(draft: Draft, reply: ProtocolReply): void {
  const frozen = draft.state.frozen.get(reply.pid);
  if (frozen === undefined || frozen.imagesId !== reply.id || frozen.isInDoubt) return;
  if (!reply.ok) return failDump(draft, frozen, reply.reason);
  draft.reply(frozen.home, { kind: 'dump', id: frozen.dumpId, tree: frozen.tree });
  enterInDoubt(draft, frozen, draft.state.config.inDoubtPollMs);
}

/** Handles `thaw`. Thaws only an in-doubt copy of the same migration attempt, but always replies. */
export function onThaw(draft: Draft, home: number, request: ProtocolRequest): void {
  const frozen = draft.state.frozen.get(request.tree.pid);
  if (frozen !== undefined && acceptsThaw(refOf(frozen), request.tree)) thaw(draft, frozen);
  draft.reply(home, request);
}

/** Handles `discard`. Kills only an in-doubt guest of the requested generation, but always replies. */
export function onDiscard(draft: Draft, home: number, request: ProtocolRequest): void {
  const frozen = draft.state.frozen.get(request.tree.pid);
  if (frozen !== undefined && acceptsDiscard(refOf(frozen), request.tree.generation)) discard(draft, frozen);
  draft.reply(home, request);
}

/**
 * Turns the frozen original into a deputy, the stand-in for the migrated process. Runs on the home node after
 * the commit of a first migration.
 */
export function becomeDeputy(draft: Draft, pid: number): void {
  const frozen = draft.state.frozen.get(pid);
  if (frozen?.isOriginal !== true || !frozen.isInDoubt) return;
  draft.emit({ kind: 'become-deputy', tree: frozen.tree, peer: frozen.target });
  draft.set('frozen', pid, { ...frozen, isInDoubt: false, nextPollMs: Infinity });
}

/** Applies the home node's reply to a `where` poll to an in-doubt frozen copy. */
export function onFrozenAnswer(draft: Draft, frozen: FrozenCopy, answer: HomeAnswer | undefined): void {
  if (!frozen.isInDoubt) return; // the decision has already arrived
  const verdict = decideFrozen({ node: draft.self, generation: frozen.tree.generation }, answer);
  if (verdict === 'thaw') thaw(draft, frozen);
  else if (verdict === 'end' && frozen.isOriginal) becomeDeputy(draft, frozen.tree.pid);
  else if (verdict === 'end') discard(draft, frozen);
}

/**
 * Handles the timers of frozen copies: aborts an image transfer that has timed out, and polls the home node
 * about in-doubt copies.
 */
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
      removeFrozen(draft, frozen); // the guest has already been killed
    else
      draft.set('frozen', pid, {
        ...frozen,
        queryId: draft.request(frozen.home, 'where', frozen.tree),
        nextPollMs: now + config.inDoubtPollMs,
      });
  }
}

/** Marks a frozen copy as awaiting the home node's decision, and schedules the first poll after `delayMs`. */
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

// The caller must know that the migration has not committed and never will.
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
