// A model of krg's migration protocol (docs/design/migration-protocol.md). One node's part in all migrations
// is written as a pure, message-driven state machine. A simulator can therefore drop, delay and duplicate
// messages, and crash agents and nodes between any two effects.
import { endWait, onMigrate, onWhere } from './home-machine';
import { tickAwakeTime, startAwakeTime } from '../../../../agent/platform/daemon/awake-time';
import { adoptHome, homeTick, onRemoteExited, onJoinReply, onKilledAtHome } from './home-monitor';
import type { Disk, ProtocolEvent, ProtocolReply, ProtocolRequest, KernelCopy } from './messages';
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
import { Draft, type ProtocolConfig, type ProtocolState, type StepEffect, type StepEvent } from './state';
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

const IDS_PER_AGENT = 2 ** 32; // lasts seven weeks at a thousand requests per second

/**
 * The result of one step of the model.
 *
 * The coordinator is the agent's own code (coordinator.ts). The handlers of the other roles are a model of the
 * agent's handlers, and call the agent's decisions in agent/migration/protocol/: the home record
 * (home-record.ts), the messages that source and target accept (source-copy.ts, target-copy.ts), and the
 * resolution of in-doubt copies (in-doubt.ts).
 *
 * The model includes gRPC calls (as a request and a reply, with a timeout), the relay connection between home
 * and remote node (as a `join` request every few seconds), recovery from persistent records, and timeouts.
 * The model omits streams, multi-process trees, post-copy (which appears only as a short restore), children
 * that outlive the tree's root, and PID reuse.
 */
export interface ProtocolStep {
  readonly state: ProtocolState;
  readonly effects: readonly StepEffect[];
  /** The deadline for the next `tick` event, or Infinity if no timer is pending. */
  readonly nextDueMs: number;
}

/**
 * Starts an agent from the records on disk and the process copies in the kernel. Adopts recorded copies,
 * thaws unrecorded frozen copies, and discards unrecorded paused copies.
 *
 * @param epoch a number that increases with every agent start on this node
 * @param now the node's monotonic clock, in milliseconds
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
      waits: empty,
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
 * Applies one event to a node's state. The simulator must execute the returned effects in order, and must
 * drop the remaining effects if the agent crashes partway.
 */
export function protocolStep(state: ProtocolState, event: StepEvent, now: number): ProtocolStep {
  const draft = new Draft({ ...state, awake: tickAwakeTime(state.awake, now) }, now);
  switch (event.kind) {
    case 'tick':
      tick(draft);
      break;
    case 'act':
      event.change(draft);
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
  if (work === 'restore') onRestored(draft, tree, ok, reason);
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
      return endWait(draft, reply.id, reply);
  }
}

// Routes a `where` reply to the copy that sent the query. Drops the reply if the copy has been resolved in
// the meantime.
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
  for (const [id, { deadlineMs }] of draft.state.waits) if (deadlineMs <= draft.now) endWait(draft, id);
  homeTick(draft);
  sourceTick(draft);
  targetTick(draft);
  guestTick(draft);
}

// Recovers the guests (migrated trees) recorded on disk. A record without a process is deleted. A paused copy
// waits for the home node's decision. A copy that is recorded as resumed but is still paused is resumed
// again, which is idempotent.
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

// Rolls back a frozen or paused copy that has no record. The source writes its record before freezing, and
// the target writes its record before replying to `restore`, so such a copy cannot belong to a committed
// migration.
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

function nextDue({ requests, waits, homes, frozen, pending, guests }: ProtocolState): number {
  let due = Infinity;
  for (const { deadlineMs } of requests.values()) due = Math.min(due, deadlineMs);
  for (const { deadlineMs } of waits.values()) due = Math.min(due, deadlineMs);
  for (const { nextJoinMs } of homes.values()) due = Math.min(due, nextJoinMs);
  for (const { nextPollMs, deadlineMs } of frozen.values()) due = Math.min(due, nextPollMs, deadlineMs);
  for (const { nextPollMs } of pending.values()) due = Math.min(due, nextPollMs);
  for (const { nextPollMs } of guests.values()) due = Math.min(due, nextPollMs);
  return due;
}
