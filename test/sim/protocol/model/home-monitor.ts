// The home between moves, in the model of a hand-off: keeps in touch with the hosts of its units, hears who
// has ended there and tells who has ended here. It moves nothing.
import type { ProtocolReply, ProtocolRequest, HomeRecord } from './messages';
import type { Draft, HomeTree } from './state';
import { previousSourceNode } from '../../../../agent/migration/protocol/home-record';
import type { TreeRef } from '../../../../agent/migration/protocol/types';

/** A unit of this home that nothing is known of yet. */
export const NEW_TREE: HomeTree = {
  record: undefined,
  attempt: undefined,
  isKilled: false,
  joinId: 0,
  lastContactMs: 0,
  nextJoinMs: Infinity,
};

function refOf(pid: number, record: HomeRecord): TreeRef {
  return { pid, generation: record.generation, migrationId: 0 };
}

/** Says to the host that its home is there, which also tells one to go that has not heard. */
export function joinRemote(draft: Draft, pid: number): void {
  const tree = draft.state.homes.get(pid);
  if (tree?.record === undefined) return;
  const joinId = draft.request(tree.record.node, 'join', refOf(pid, tree.record));
  draft.set('homes', pid, { ...tree, joinId, nextJoinMs: draft.now + draft.state.config.joinIntervalMs });
}

/** The host's answer; an older join's is not waited for any more. */
export function onJoinReply(draft: Draft, reply: ProtocolReply): void {
  const tree = draft.state.homes.get(reply.pid);
  if (tree === undefined || tree.joinId !== reply.id) return;
  // the host has no such body (any more)
  if (!reply.ok && reply.refusalKind === 'not-found') return onTreeLost(draft, reply.pid, tree, 'lost');
  draft.set('homes', reply.pid, { ...tree, lastContactMs: draft.awakeMs });
}

/** Exited: a body has ended, and so does what stands for it. */
export function onRemoteExited(draft: Draft, remote: number, request: ProtocolRequest): void {
  const { pid, generation } = request.tree;
  const tree = draft.state.homes.get(pid);
  if (tree?.record?.generation === generation && tree.record.node === remote) {
    draft.emit({ kind: 'end-deputy', pid, endReason: 'exited' });
    removeTree(draft, pid, tree);
  }
  draft.reply(remote, request);
}

/**
 * What stands for a unit, or its frozen original, was killed: its body must not live on. The record goes with
 * it, so a host that does not hear this ends it when it asks.
 */
export function onKilledAtHome(draft: Draft, pid: number): void {
  const tree = draft.state.homes.get(pid);
  if (tree === undefined) return;
  if (tree.record !== undefined) draft.request(tree.record.node, 'end', refOf(pid, tree.record));
  removeTree(draft, pid, tree);
}

/**
 * A unit as an agent finds it that begins: a commit that nobody heard of is told. `stands`: its deputy, or
 * what is to become it, is there.
 */
export function adoptHome(draft: Draft, pid: number, record: HomeRecord, hasDeputy: boolean): void {
  draft.set('homes', pid, { ...NEW_TREE, record, lastContactMs: draft.awakeMs });
  if (!hasDeputy) return onKilledAtHome(draft, pid);
  const source = previousSourceNode(record.node, [record.source, record.node]);
  if (source !== undefined)
    draft.request(source, 'discard', { pid, generation: record.generation - 1, migrationId: 0 });
  joinRemote(draft, pid);
}

/** What time does to units that are away. */
export function homeTick(draft: Draft): void {
  const {
    now,
    state: { config },
  } = draft;
  for (const [pid, tree] of draft.state.homes) {
    if (tree.nextJoinMs > now) continue;
    if (draft.awakeMs - tree.lastContactMs > config.remoteTimeoutMs)
      onTreeLost(draft, pid, tree, 'remote-lost');
    else joinRemote(draft, pid);
  }
}

function onTreeLost(draft: Draft, pid: number, tree: HomeTree, endReason: 'lost' | 'remote-lost'): void {
  draft.emit({ kind: 'end-deputy', pid, endReason });
  if (endReason === 'remote-lost' && tree.record !== undefined)
    draft.request(tree.record.node, 'end', refOf(pid, tree.record));
  removeTree(draft, pid, tree);
}

// A move that is under way finds out before it commits.
function removeTree(draft: Draft, pid: number, tree: HomeTree): void {
  if (tree.record !== undefined) draft.emit({ kind: 'persist', store: 'homes', pid, record: undefined });
  draft.set(
    'homes',
    pid,
    tree.attempt === undefined
      ? undefined
      : { ...tree, record: undefined, isKilled: true, joinId: 0, nextJoinMs: Infinity },
  );
}
