// The model of a hand-off: one node's part of all moves as a pure machine driven by messages, so that a
// simulator can lose, delay and double them and end agents and nodes between any two effects.
import { attemptsTick, onStepReply, onCommitted, onMigrate, onWhere } from './home-machine';
import { tickAwakeTime, startAwakeTime } from '../../../../agent/platform/daemon/awake-time';
import { adoptHome, homeTick, onRemoteExited, onJoinReply, onKilledAtHome } from './home-monitor';
import type {
  Disk,
  ProtocolEffect,
  ProtocolEvent,
  ProtocolReply,
  ProtocolRequest,
  KernelCopy,
} from './messages';
import {
  onDescribe,
  onDiscard,
  onDump,
  onFrozenAnswer,
  onImagesReply,
  onSourceDone,
  onThaw,
  sourceTick,
} from './source-machine';
import { Draft, type ProtocolConfig, type ProtocolState } from './state';
import {
  resume,
  guestTick,
  newGuest,
  onAbort,
  onGuestAnswer,
  onDied,
  onEnd,
  onExited,
  onExitedReply,
  onImages,
  onJoin,
  onPendingAnswer,
  onPrepare,
  onRestore,
  onRestored,
  targetTick,
} from './target-machine';

const IDS_PER_AGENT = 2 ** 32; // an agent that asks a thousand times a second needs seven weeks for them

/**
 * Shared with the agent: the home's record (home-record.ts), what source and target listen to
 * (source-copy.ts, target-copy.ts), and what a copy in doubt does (doubt.ts). unit-move.test.ts compares the
 * order of acts.
 *
 * Modelled: gRPC calls as request and reply with a time limit, the relay as a join that is said again every
 * few seconds, adoption from durable records, time limits. Left out: streams, members of a unit, memory that
 * follows (a post-copy move is one whose restore is short), children that outlive a root, PIDs used twice.
 */
export interface ProtocolStep {
  readonly state: ProtocolState;
  readonly effects: readonly ProtocolEffect[];
  /** When to send the next tick at the latest; Infinity: not before something else happens. */
  readonly nextDueMs: number;
}

/**
 * An agent that starts with what is on disk and in the kernel: it adopts what is recorded and ends or thaws
 * what is not. `epoch` grows with every start on this node. `now`: ms of a monotonic clock of the node, from
 * its start on.
 */
export function startProtocol(
  nodeId: number,
  config: ProtocolConfig,
  epoch: number,
  disk: Disk,
  copies: readonly KernelCopy[],
  now: number,
): ProtocolStep {
  const empty = new Map<number, never>();
  const draft = new Draft(
    {
      nodeId,
      config,
      awake: startAwakeTime(now),
      lastId: epoch * IDS_PER_AGENT,
      requests: empty,
      homes: empty,
      frozen: empty,
      pending: empty,
      guests: empty,
    },
    now,
  );
  for (const [pid, record] of disk.frozen)
    draft.set('frozen', pid, {
      ...record,
      isInDoubt: true,
      dumpId: 0,
      imagesId: 0,
      deadlineMs: Infinity,
      nextPollMs: now,
      queryId: 0,
      silentSinceMs: undefined,
    });
  adoptGuests(draft, disk, copies);
  for (const copy of copies) cleanUpUnrecorded(draft, disk, copy);
  const pidsWithDeputy = new Set(
    copies.filter(({ state, generation }) => state === 'deputy' || generation === 0).map(({ pid }) => pid),
  );
  for (const [pid, record] of disk.homes) adoptHome(draft, pid, record, pidsWithDeputy.has(pid));
  return finish(draft);
}

/**
 * One event. The engine performs the effects in order; what dies between two of them has not done the rest.
 */
export function protocolStep(state: ProtocolState, event: ProtocolEvent, now: number): ProtocolStep {
  const draft = new Draft({ ...state, awake: tickAwakeTime(state.awake, now) }, now);
  switch (event.kind) {
    case 'tick':
      tick(draft);
      break;
    case 'message':
      if (event.message.kind === 'reply') onReply(draft, event.message);
      else onRequest(draft, event.from, event.message, event.refusal);
      break;
    case 'move':
      requestMigration(draft, event);
      break;
    case 'done':
      onDone(draft, event);
      break;
    case 'exited':
      onExited(draft, event.pid);
      break;
    case 'killed-at-home':
      onKilledAtHome(draft, event.pid);
      break;
    case 'died':
      onDied(draft, event.pid, event.generation);
      break;
  }
  return finish(draft);
}

function onDone(
  draft: Draft,
  { work, tree, ok, reason = '' }: Extract<ProtocolEvent, { kind: 'done' }>,
): void {
  if (work === 'commit') onCommitted(draft, tree, ok);
  else if (work === 'restore') onRestored(draft, tree, ok, reason);
  else onSourceDone(draft, work, tree, ok, reason);
}

type Refusal = Extract<ProtocolEvent, { kind: 'message' }>['refusal'];

const REQUEST_HANDLERS: Readonly<
  Record<
    ProtocolRequest['kind'],
    (draft: Draft, from: number, request: ProtocolRequest, refusal: Refusal) => void
  >
> = {
  migrate: onMigrate,
  describe: (draft, from, request, refusal) =>
    refusal === undefined
      ? onDescribe(draft, from, request)
      : draft.reply(from, request, { ok: false, ...refusal }),
  prepare: onPrepare,
  dump: onDump,
  images: onImages,
  restore: onRestore,
  resume: (draft, from, request) =>
    draft.reply(
      from,
      request,
      resume(draft, request.tree)
        ? {}
        : { ok: false, refusalKind: 'not-found', reason: `${request.tree.pid} is not paused on this node` },
    ),
  discard: onDiscard,
  thaw: onThaw,
  abort: onAbort,
  join: onJoin,
  end: onEnd,
  where: onWhere,
  exited: onRemoteExited,
};

function onRequest(draft: Draft, from: number, request: ProtocolRequest, refusal: Refusal): void {
  REQUEST_HANDLERS[request.kind](draft, from, request, refusal);
}

function onReply(draft: Draft, reply: ProtocolReply): void {
  switch (reply.to) {
    case 'where':
      return onLocationReply(draft, reply);
    case 'images':
      return onImagesReply(draft, reply);
    case 'join':
      return onJoinReply(draft, reply);
    case 'exited':
      return onExitedReply(draft, reply);
    case 'end':
      return;
    case 'migrate':
      return completeRequest(draft, reply);
    default:
      return onStepReply(draft, reply);
  }
}

// To whoever asked with that number; who has been told meanwhile does not wait for it any more.
function onLocationReply(draft: Draft, { pid, id, answer }: ProtocolReply): void {
  const { frozen, pending, guests } = draft.state;
  const [asFrozen, asPending, asGuest] = [frozen.get(pid), pending.get(pid), guests.get(pid)];
  if (asFrozen?.queryId === id) onFrozenAnswer(draft, asFrozen, answer);
  else if (asPending?.queryId === id) onPendingAnswer(draft, asPending, answer);
  else if (asGuest?.queryId === id && !asGuest.hasExited) onGuestAnswer(draft, asGuest, answer);
}

function requestMigration(
  draft: Draft,
  { pid, home, target, limitRunnable }: Extract<ProtocolEvent, { kind: 'move' }>,
): void {
  const id = draft.request(
    home,
    'migrate',
    { pid, generation: 0, migrationId: 0 },
    { peer: target, ...(limitRunnable === undefined ? {} : { limitRunnable }) },
  );
  draft.set('requests', pid, { id, target, deadlineMs: draft.now + draft.state.config.migrateTimeoutMs });
}

function completeRequest(
  draft: Draft,
  { pid, id, ok, refusalKind, reason }: Pick<ProtocolReply, 'pid' | 'id' | 'ok' | 'refusalKind' | 'reason'>,
): void {
  const requested = draft.state.requests.get(pid);
  if (requested?.id !== id) return;
  draft.emit({
    kind: 'moved',
    pid,
    target: requested.target,
    ok,
    ...(refusalKind === undefined ? {} : { refusalKind }),
    reason,
  });
  draft.set('requests', pid, undefined);
}

function tick(draft: Draft): void {
  for (const [pid, { id, deadlineMs }] of draft.state.requests)
    if (deadlineMs <= draft.now)
      completeRequest(draft, {
        pid,
        id,
        ok: false,
        refusalKind: 'unreachable',
        reason: 'the home node is unreachable',
      });
  attemptsTick(draft);
  homeTick(draft);
  sourceTick(draft);
  targetTick(draft);
  guestTick(draft);
}

// What was let go is let go again, which does no harm; what was held waits for its home; what has no process
// is forgotten.
function adoptGuests(draft: Draft, disk: Disk, copies: readonly KernelCopy[]): void {
  for (const [pid, { tree, home, isPaused, isSuspended = false }] of disk.guests) {
    const copy = copies.find((other) => other.pid === pid && other.generation === tree.generation);
    if (copy === undefined) draft.emit({ kind: 'persist', store: 'guests', pid, record: undefined });
    else if (isPaused)
      draft.set('pending', pid, {
        tree,
        home,
        source: 0,
        stage: 'paused',
        restoreId: 0,
        nextPollMs: draft.now,
        queryId: 0,
        silentSinceMs: undefined,
      });
    else draft.set('guests', pid, { ...newGuest(draft, tree, home, copy.state === 'exited'), isSuspended });
    if (copy?.state === 'paused' && !isPaused) draft.emit({ kind: 'run', tree });
  }
}

// The record is written before anything is frozen, and before anything that is held counts: without one it
// belongs to a move that was not made.
function cleanUpUnrecorded(draft: Draft, disk: Disk, { pid, generation, state }: KernelCopy): void {
  const tree = { pid, generation, migrationId: 0 };
  const isSuspended = disk.guests.get(pid)?.isSuspended === true;
  if (state === 'frozen' && !isSuspended && disk.frozen.get(pid)?.tree.generation !== generation)
    draft.emit({ kind: 'thaw', tree });
  if (state === 'paused' && disk.guests.get(pid)?.tree.generation !== generation)
    draft.emit({ kind: 'discard', tree, endReason: 'left-over' });
}

function finish(draft: Draft): ProtocolStep {
  return { state: draft.state, effects: draft.effects, nextDueMs: nextDue(draft.state) };
}

function nextDue({ requests, homes, frozen, pending, guests }: ProtocolState): number {
  let due = Infinity;
  for (const { deadlineMs } of requests.values()) due = Math.min(due, deadlineMs);
  for (const { nextJoinMs, attempt } of homes.values())
    due = Math.min(due, nextJoinMs, attempt?.deadlineMs ?? Infinity, attempt?.retryAtMs ?? Infinity);
  for (const { nextPollMs, deadlineMs } of frozen.values()) due = Math.min(due, nextPollMs, deadlineMs);
  for (const { nextPollMs } of pending.values()) due = Math.min(due, nextPollMs);
  for (const { nextPollMs } of guests.values()) due = Math.min(due, nextPollMs);
  return due;
}
