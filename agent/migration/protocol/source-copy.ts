// Decides which requests a migration's source node accepts for a process tree: `Dump`, `Thaw` and `Discard`.
// Messages can be delayed or duplicated, so a thaw must belong to the attempt that froze the tree, and both
// outcomes are accepted only while the tree awaits a decision. The functions are pure. in-doubt.ts covers the
// case in which no decision arrives.
import type { TreeRef } from './types';

/** A copy of a process tree that is frozen on this node. */
export interface FrozenRef extends TreeRef {
  /**
   * True for the original processes on the home node, which become deputies (relays) after the commit. False
   * for a guest from an earlier migration, which is discarded.
   */
  readonly isOriginal: boolean;
  /**
   * True if the tree has been dumped and sent, and awaits the home node's decision. False while the tree is
   * being dumped, thawed or terminated.
   */
  readonly isInDoubt: boolean;
}

/**
 * Decides whether a tree may be frozen and dumped. The requested generation must be running on this node, and
 * no copy of the tree may be frozen already.
 *
 * @param running the generation that runs on this node; 0 for a tree that has never migrated
 */
export function decideDump(
  running: number | undefined,
  frozen: FrozenRef | undefined,
  requested: TreeRef,
): 'dump' | 'busy' | 'not-found' {
  if (frozen !== undefined) return 'busy';
  return running === requested.generation ? 'dump' : 'not-found';
}

/**
 * Returns whether to accept `Thaw`, which rolls back an uncommitted migration. A request from another attempt
 * is ignored. A request that arrives during the dump is also ignored, and the source later queries the home
 * node instead.
 */
export function acceptsThaw(frozen: FrozenRef | undefined, requested: TreeRef): boolean {
  return (
    frozen?.isInDoubt === true &&
    frozen.generation === requested.generation &&
    frozen.migrationId === requested.migrationId
  );
}

/**
 * Returns whether to accept `Discard`, which kills a frozen guest of this generation. The migration ID is not
 * checked, because the home node sends `Discard` only after some attempt has committed.
 */
export function acceptsDiscard(frozen: FrozenRef | undefined, generation: number): boolean {
  return frozen?.isInDoubt === true && !frozen.isOriginal && frozen.generation === generation;
}
