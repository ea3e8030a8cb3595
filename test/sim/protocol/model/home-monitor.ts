// The home node's role between migrations, in the migration protocol model (step.ts). The home node sends
// periodic `join` requests to each remote node that runs one of its process trees, and propagates exits and
// kills in both directions. A "guest" is the migrated process; its "deputy" is the stand-in that remains on
// the home node.
import type { ProtocolReply, ProtocolRequest, HomeRecord } from './messages';
import type { Draft, HomeTree } from './state';
import { previousSourceNode } from '../../../../agent/migration/protocol/home-record';
import type { TreeRef } from '../../../../agent/migration/protocol/types';

/** The initial state of a process tree that has no home record and no migration in progress. */
export const NEW_TREE: HomeTree = {
  record: undefined,
  isMigrating: false,
  isKilled: false,
  joinId: 0,
  lastContactMs: 0,
  nextJoinMs: Infinity,
};

function refOf(pid: number, record: HomeRecord): TreeRef {
  return { pid, generation: record.generation, migrationId: 0 };
}

/**
 * Sends `join` to the remote node, to show that the home node is alive. A `join` also resumes a paused copy
 * whose `resume` request was lost.
 */
export function joinRemote(draft: Draft, pid: number): void {
  const tree = draft.state.homes.get(pid);
  if (tree?.record === undefined) return;
  const joinId = draft.request(tree.record.node, 'join', refOf(pid, tree.record));
  draft.set('homes', pid, { ...tree, joinId, nextJoinMs: draft.now + draft.state.config.joinIntervalMs });
}

/** Handles the remote node's reply to the latest `join`. Ignores replies to earlier requests. */
export function onJoinReply(draft: Draft, reply: ProtocolReply): void {
  const tree = draft.state.homes.get(reply.pid);
  if (tree === undefined || tree.joinId !== reply.id) return;
  // The guest no longer exists on the remote node.
  if (!reply.ok && reply.refusalKind === 'not-found') return onTreeLost(draft, reply.pid, tree, 'lost');
  draft.set('homes', reply.pid, { ...tree, lastContactMs: draft.awakeMs });
}

/** Handles an `exited` request: the guest has exited, so its deputy exits too. */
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
 * Handles the killing of a deputy, or of the frozen original process, by ending the guest too. The home
 * record is deleted, so a remote node that misses the `end` request kills the guest when it next queries the
 * home node.
 */
export function onKilledAtHome(draft: Draft, pid: number): void {
  const tree = draft.state.homes.get(pid);
  if (tree === undefined) return;
  if (tree.record !== undefined) draft.request(tree.record.node, 'end', refOf(pid, tree.record));
  removeTree(draft, pid, tree);
}

/**
 * Adopts a home record when the agent starts. Repeats the messages that follow a commit, in case the previous
 * agent crashed before sending them.
 *
 * @param hasDeputy whether the deputy, or the frozen original that will become the deputy, still exists
 */
export function adoptHome(draft: Draft, pid: number, record: HomeRecord, hasDeputy: boolean): void {
  draft.set('homes', pid, { ...NEW_TREE, record, lastContactMs: draft.awakeMs });
  if (!hasDeputy) return onKilledAtHome(draft, pid);
  const source = previousSourceNode(record.node, [record.source, record.node]);
  if (source !== undefined)
    draft.request(source, 'discard', { pid, generation: record.generation - 1, migrationId: 0 });
  joinRemote(draft, pid);
}

/**
 * Handles the timers of remote trees: sends the next `join`, or declares the tree lost if the remote node has
 * been silent for too long.
 */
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

// Deletes the home record. If a migration is in progress, sets `isKilled`, which the migration checks before
// the commit.
function removeTree(draft: Draft, pid: number, tree: HomeTree): void {
  if (tree.record !== undefined) draft.emit({ kind: 'persist', store: 'homes', pid, record: undefined });
  draft.set(
    'homes',
    pid,
    tree.isMigrating
      ? { ...tree, record: undefined, isKilled: true, joinId: 0, nextJoinMs: Infinity }
      : undefined,
  );
}
