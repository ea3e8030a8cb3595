// What a node does with a unit whose move it lost sight of, given what the home says: pure, and a table in
// its test. Two rules make it safe: only the home's record decides, and who has no answer lets nothing run.
import type { TreeCopy, HomeAnswer } from './types';

export type FrozenVerdict = 'wait' | 'thaw' | 'end';
export type PausedVerdict = 'wait' | 'resume' | 'abort';
/** `wait`: it goes on running, or standing still, as it does. */
export type GuestVerdict = 'wait' | 'run' | 'suspend' | 'end-unknown' | 'end-silent';

/**
 * A node that was silent for so long is taken for gone for good, with all that could wait for the program, or
 * with the program. A busy one, a stopped agent, a cable that is out for the night are not.
 */
export const PERMANENT_FAILURE_MS = 24 * 3_600_000;

/**
 * The source's copy, frozen and dumped. `answer` undefined: the home could not be asked.
 * A unit that was never away has no record at its home: that reads as incarnation 0, which is then its own.
 */
export function decideFrozen(copy: TreeCopy, answer: HomeAnswer | undefined): FrozenVerdict {
  if (answer === undefined || answer.migrating) return 'wait';
  // committed elsewhere, or the home has forgotten it
  if (answer.generation !== copy.generation) return 'end';
  return copy.generation === 0 || answer.node === copy.node ? 'thaw' : 'end';
}

/**
 * The target's copy, arriving or restored and held; `silentMs` is how long its home could not be asked. One
 * that is not held cannot be what the home has committed to: that one ran already and is gone. One that is may
 * be the only copy.
 */
export function decidePaused(
  copy: TreeCopy & { readonly isPaused: boolean },
  answer: HomeAnswer | undefined,
  silentMs: number,
  homeTimeoutMs: number,
): PausedVerdict {
  if (answer === undefined)
    return silentMs > (copy.isPaused ? Math.max(PERMANENT_FAILURE_MS, homeTimeoutMs) : homeTimeoutMs)
      ? 'abort'
      : 'wait';
  if (answer.node === copy.node && answer.generation === copy.generation)
    return copy.isPaused ? 'resume' : 'abort'; // committed: a later move begins only when this one runs
  return answer.migrating ? 'wait' : 'abort';
}

/**
 * A body that nobody has joined to its home for `aloneMs`, or that stands still. Its home may have given it up
 * after `homeLostMs`, and begun it anew: from then on it runs only by its home's word. One that is frozen for a
 * move is `judgeFrozen`'s, which knows that others may still need its memory; only the end of its home ends it
 * here. One that is being saved nobody needs but the home that has asked for that.
 */
export function decideGuest(
  copy: TreeCopy & { readonly isFrozen: boolean; readonly isCheckpointing?: boolean },
  answer: HomeAnswer | undefined,
  detachedMs: number,
  homeTimeoutMs: number,
): GuestVerdict {
  if (answer === undefined) {
    if (detachedMs > Math.max(PERMANENT_FAILURE_MS, homeTimeoutMs)) return 'end-silent';
    return detachedMs > homeTimeoutMs && !copy.isFrozen ? 'suspend' : 'wait';
  }
  const isHere = answer.node === copy.node && answer.generation === copy.generation;
  if (answer.migrating || (copy.isFrozen && (isHere || copy.isCheckpointing !== true))) return 'wait';
  return isHere ? 'run' : 'end-unknown';
}

/**
 * Whether the home gives up a host whose agent has not answered for `silentMs`, with the programs there. They
 * run on without an agent, so one that is stopped or busy is waited for while its machine still takes
 * connections, which it did last `unseenMs` ago.
 */
export function isRemoteNodeDead(silentMs: number, unreachableMs: number, remoteTimeoutMs: number): boolean {
  return (
    Math.min(silentMs, unreachableMs) > remoteTimeoutMs ||
    silentMs > Math.max(PERMANENT_FAILURE_MS, remoteTimeoutMs)
  );
}

/**
 * Whether the memory that is left of `copy` here is of use to nobody: the program is not where, and what,
 * needed it any more.
 */
export function isRetainedMemoryObsolete(
  copy: { readonly target: number; readonly generation: number },
  answer: HomeAnswer,
): boolean {
  return answer.node !== copy.target || answer.generation !== copy.generation + 1;
}
