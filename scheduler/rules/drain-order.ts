// Selects and orders the process trees that leave a node during a drain (`krgadm nodes expel`). The function
// is pure; agent/scheduling/drain/drain.ts calls it on the node being drained.
import type { NodeSets } from '../../proto/node-sets';

/** A process on the node being drained. */
export interface DrainCandidate {
  readonly pid: number;
  readonly name: string;
  /** PID of the parent, if the parent is also a candidate on this node. */
  readonly parent: number | undefined;
  /** ID of the node where the process started. */
  readonly home: number;
  /** The process is a task, or the root of a tree, whose home is another node. */
  readonly isGuest: boolean;
  /** The process can migrate without its parent. False for the descendants within a guest tree. */
  readonly isTreeRoot: boolean;
  /**
   * Whether the drain should migrate the process. Always true if `isGuest` is set. For other processes, the
   * value depends on the scope of the drain.
   */
  readonly mustLeave: boolean;
  /** CPUs used by the process and its descendants over the last second. */
  readonly load: number;
  /** The nodes on which the process and its descendants may run. */
  readonly nodes: NodeSets;
  /** Resident memory of the process and its descendants. */
  readonly rssBytes: number;
}

/**
 * Returns the roots of the trees to migrate: the topmost processes that must leave. If a process is in
 * `stuck` because its migration failed, its descendants are considered instead. Guests come first, because
 * they only borrow this node. Larger trees precede smaller trees, so that the concurrent migrations finish at
 * about the same time.
 */
export function treesToDrain(
  candidates: readonly DrainCandidate[],
  stuck: ReadonlySet<number>,
): DrainCandidate[] {
  const byPid = new Map(candidates.map((candidate) => [candidate.pid, candidate]));
  const isDrainRoot = (candidate: DrainCandidate): boolean =>
    candidate.isTreeRoot && candidate.mustLeave && !stuck.has(candidate.pid);
  const migratesWithAncestor = (candidate: DrainCandidate): boolean => {
    // A snapshot taken while processes start and exit can contain parent cycles.
    const seen = new Set<number>();
    for (
      let parent = byPid.get(candidate.parent ?? 0);
      parent !== undefined && !seen.has(parent.pid);
      parent = byPid.get(parent.parent ?? 0)
    ) {
      if (isDrainRoot(parent)) return true;
      seen.add(parent.pid);
    }
    return false;
  };
  return candidates
    .filter((candidate) => isDrainRoot(candidate) && !migratesWithAncestor(candidate))
    .sort(
      (left, right) =>
        Number(right.isGuest) - Number(left.isGuest) ||
        right.rssBytes - left.rssBytes ||
        left.pid - right.pid,
    );
}
