// Decides which requests a migration's target node accepts for an incoming process tree, given that messages
// can be delayed or duplicated. The functions are pure; the code in agent/migration/target calls them.
// in-doubt.ts covers the case in which no decision arrives. See docs/design/migration-protocol.md.
import type { TreeRef } from './types';

/** An incoming tree, from `Prepare` until the tree resumes or the migration is aborted. */
export interface PendingRef extends TreeRef {
  /**
   * The tree is fully restored and recorded on disk, and the shim (its parent, which keeps it paused) is
   * alive.
   */
  readonly isPaused: boolean;
  /** The migration is being rolled back. */
  readonly isRolledBack: boolean;
}

/** Returns whether a request refers to the pending tree. A `migrationId` of 0 matches any attempt. */
export function matchesPending(pending: PendingRef | undefined, requested: TreeRef): boolean {
  return (
    pending !== undefined &&
    !pending.isRolledBack &&
    pending.generation === requested.generation &&
    (requested.migrationId === 0 || pending.migrationId === requested.migrationId)
  );
}

/**
 * Decides how to handle `Prepare`, given any `earlier` incoming migration with the same PID. Only the
 * migration IDs order the two attempts, because a first generation is random.
 *
 * @returns `take` if there is no earlier migration; `replace` if the request is newer, which means that the
 *   home node started over without committing `earlier`; `stale` if the request is a duplicate, or is older
 *   and was delayed, in which case `earlier` may already be committed
 */
export function decidePrepare(
  earlier: TreeRef | undefined,
  requested: TreeRef,
): 'take' | 'replace' | 'stale' {
  if (earlier === undefined) return 'take';
  return earlier.migrationId < requested.migrationId ? 'replace' : 'stale';
}

/**
 * Decides how to handle `Resume`, which the home node sends after the commit. The request is idempotent.
 *
 * @param running the generation of the tree that runs on this node, if any
 * @returns `runs` if the requested generation is already running, `resume` if that generation is paused and
 *   should start, and `not-paused` otherwise
 */
export function decideResume(
  running: number | undefined,
  pending: PendingRef | undefined,
  requested: TreeRef,
): 'runs' | 'resume' | 'not-paused' {
  if (running === requested.generation) return 'runs';
  return matchesPending(pending, requested) && pending?.isPaused === true ? 'resume' : 'not-paused';
}

/**
 * Decides how to handle a relay connection, which carries a guest's streams and signals from the home node.
 * The home node connects to a generation only after committing it, so the connection also counts as `Resume`.
 *
 * @param frozen the generation of the tree that is frozen on this node, if any
 * @returns `join` to accept the connection; `frozen` if that generation is frozen here, in which case the
 *   connection may predate the freeze and says nothing about the migration's outcome; `gone` if the guest is
 *   permanently absent from this node
 */
export function decideJoin(
  frozen: number | undefined,
  resumeVerdict: ReturnType<typeof decideResume>,
  requested: TreeRef,
): 'frozen' | 'join' | 'gone' {
  if (frozen === requested.generation) return 'frozen';
  return resumeVerdict === 'not-paused' ? 'gone' : 'join';
}
