// Which words about its frozen copy the source listens to: those of the attempt that froze it, and only while
// it waits. Asking when nobody says anything is doubt.ts.
import type { TreeRef } from './types';

/** A copy that is frozen here. */
export interface FrozenRef extends TreeRef {
  /** Frozen where it was born: it becomes deputies. Otherwise a body, of which nothing stays. */
  readonly isOriginal: boolean;
  /**
   * It is dumped and sent, and somebody must decide. Otherwise it is being dumped, thawed or ended right now.
   */
  readonly isInDoubt: boolean;
}

/**
 * Whether a unit may be frozen for a move: the incarnation that is asked for is what runs here (`running`; 0:
 * born here), and nothing of it is frozen.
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
 * Before the commit: the unit goes on here. A word about another attempt is not heard, nor one that comes
 * while it is being dumped: then it asks later.
 */
export function acceptsThaw(frozen: FrozenRef | undefined, requested: TreeRef): boolean {
  return (
    frozen?.isInDoubt === true &&
    frozen.generation === requested.generation &&
    frozen.migrationId === requested.migrationId
  );
}

/**
 * After the commit: what is left of this incarnation of a body ends. Nobody says so before, whichever attempt
 * was committed.
 */
export function acceptsDiscard(frozen: FrozenRef | undefined, generation: number): boolean {
  return frozen?.isInDoubt === true && !frozen.isOriginal && frozen.generation === generation;
}
