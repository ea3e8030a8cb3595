// Which words about a unit on its way here the target listens to, and what it makes of them. Asking when
// nobody says anything is doubt.ts.
import type { TreeRef } from './types';

/** A unit on its way here, from Prepare until it runs or is given up. */
export interface PendingRef extends TreeRef {
  /** It is complete, on record, and what holds it lives. */
  readonly isPaused: boolean;
  /** It is being taken back. */
  readonly isRolledBack: boolean;
}

/** Whether what is said of `asked` is meant for this unit. */
export function matchesPending(pending: PendingRef | undefined, requested: TreeRef): boolean {
  return (
    pending !== undefined &&
    !pending.isRolledBack &&
    pending.generation === requested.generation &&
    (requested.migrationId === 0 || pending.migrationId === requested.migrationId)
  );
}

/**
 * A move hither is announced while `earlier` is on its way: `replace` when its home has begun anew, so that
 * the earlier one was not committed; `stale` when the announcement is the older one, held up by the network:
 * the other may be committed already.
 */
export function decidePrepare(
  earlier: TreeRef | undefined,
  requested: TreeRef,
): 'take' | 'replace' | 'stale' {
  if (earlier === undefined) return 'take';
  if (earlier.generation !== requested.generation)
    return earlier.generation < requested.generation ? 'replace' : 'stale';
  return earlier.migrationId < requested.migrationId ? 'replace' : 'stale';
}

/**
 * After the commit: whether a held body is to run now. Asked again for one that runs already (`running`: its
 * incarnation), it does.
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
 * The home joins its relay to an incarnation, which it does only after the commit: as good as Go. `frozen`:
 * it may have asked before it froze the unit, so that says nothing about the move. `gone`: there is no such
 * body here, for good.
 */
export function decideJoin(
  frozen: number | undefined,
  resumeVerdict: ReturnType<typeof decideResume>,
  requested: TreeRef,
): 'frozen' | 'join' | 'gone' {
  if (frozen === requested.generation) return 'frozen';
  return resumeVerdict === 'not-paused' ? 'gone' : 'join';
}
