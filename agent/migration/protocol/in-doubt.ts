// Decides what a node does with its copy of a process tree when the node does not know the outcome of a
// migration, or has lost contact with the tree's home node. The node queries the home node and passes the
// reply to these pure functions, whose unit tests list the cases as a table.
//
// Two rules ensure that at most one copy runs: only the home node's record decides, and a node without a
// reply never starts a copy. See docs/design/migration-protocol.md.
import type { TreeCopy, HomeAnswer } from './types';

export type FrozenVerdict = 'wait' | 'thaw' | 'end';
export type PausedVerdict = 'wait' | 'resume' | 'abort';
/**
 * The action for a guest. `wait` leaves the guest running or suspended as it is. Both `end-` verdicts kill
 * the guest, because the home node no longer lists the guest or has been silent too long.
 */
export type GuestVerdict = 'wait' | 'run' | 'suspend' | 'end-unknown' | 'end-silent';

interface GuestCopy extends TreeCopy {
  readonly isFrozen: boolean;
  readonly isBeingDumped?: boolean;
  /** True if the home node has reported the root's end, and the surviving children continue without a record. */
  readonly mayOutliveRecord?: boolean;
}

/**
 * After this much silence, a node counts as permanently gone: a home node together with every process that
 * could be waiting for the program, or a remote node together with the program. The timeout is long, so that
 * an overloaded node, a stopped agent or a cable unplugged overnight does not count.
 */
export const PERMANENT_FAILURE_MS = 24 * 3_600_000;

/**
 * Decides what the source does with a frozen, dumped copy. A tree that has never migrated has no home record.
 * The home node then reports generation 0, which matches the copy's own generation.
 *
 * @param answer the home node's reply, or undefined if the home node is unreachable
 */
export function decideFrozen(copy: TreeCopy, answer: HomeAnswer | undefined): FrozenVerdict {
  if (answer === undefined || answer.migrating) return 'wait';
  // The migration has committed, or the home node no longer has a record of the tree.
  if (answer.generation !== copy.generation) return 'end';
  return copy.generation === 0 || answer.node === copy.node ? 'thaw' : 'end';
}

/**
 * Decides what the target does with a copy that is still arriving, or is restored and paused. A paused copy
 * may be the only copy, so it outlasts a much longer silence. A copy that is not paused cannot be the
 * committed copy, even if the record matches: the committed copy has already run and is gone.
 *
 * @param answer the home node's reply, or undefined if the home node is unreachable
 * @param silentMs how long the home node has been unreachable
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
    // The migration has committed. `migrating` is irrelevant, because a later migration starts only after
    // this copy runs.
    return copy.isPaused ? 'resume' : 'abort';
  return answer.migrating ? 'wait' : 'abort';
}

/**
 * Decides what a remote node does with a guest (a migrated tree) that is suspended, or has had no relay
 * connection from its home node for `detachedMs`. After `homeTimeoutMs`, the home node may have declared the
 * guest lost and restarted the program, so the guest is suspended until the home node confirms it.
 *
 * A guest that is frozen for a migration is left to `decideFrozen`, because the target may still need the
 * guest's memory. This function kills such a guest only if the home node is permanently gone. A guest whose
 * dump has not finished has no such protection: no commit can have happened, and CRIU may be blocked on the
 * files of a home node that has rebooted.
 *
 * @param answer the home node's reply, or undefined if the home node is unreachable
 */
export function decideGuest(
  copy: GuestCopy,
  answer: HomeAnswer | undefined,
  detachedMs: number,
  homeTimeoutMs: number,
): GuestVerdict {
  if (answer === undefined) {
    if (detachedMs > Math.max(PERMANENT_FAILURE_MS, homeTimeoutMs)) return 'end-silent';
    return detachedMs > homeTimeoutMs && !copy.isFrozen ? 'suspend' : 'wait';
  }
  const isHere = answer.node === copy.node && answer.generation === copy.generation;
  if (answer.migrating || (copy.isFrozen && (isHere || copy.isBeingDumped !== true))) return 'wait';
  return isHere || outlivesRecord(copy, answer) ? 'run' : 'end-unknown';
}

function outlivesRecord({ mayOutliveRecord }: GuestCopy, { generation }: HomeAnswer): boolean {
  return mayOutliveRecord === true && generation === 0;
}

/**
 * Returns the time in ms until the home node declares a remote node dead, together with the guests on that node,
 * assuming that the silence continues. The result is negative once the node counts as dead. Guests keep running
 * without an agent, so the home node waits for a stopped or overloaded agent as long as the machine still accepts
 * connections, up to `PERMANENT_FAILURE_MS`.
 *
 * @param silentMs how long the remote agent has not replied
 * @param unreachableMs how long the remote machine has not accepted a connection
 */
export function msUntilNodeDead(silentMs: number, unreachableMs: number, remoteTimeoutMs: number): number {
  return Math.min(
    unreachableMs === 0 ? Infinity : remoteTimeoutMs - Math.min(silentMs, unreachableMs),
    Math.max(PERMANENT_FAILURE_MS, remoteTimeoutMs) - silentMs,
  );
}

/**
 * Returns whether the source can release the memory that it retains for post-copy. The memory is obsolete
 * once the home record no longer names the target and the generation that the migration created.
 */
export function isRetainedMemoryObsolete(
  link: { readonly target: number; readonly targetGeneration?: number },
  answer: HomeAnswer,
): boolean {
  return answer.node !== link.target || answer.generation !== link.targetGeneration;
}
