// Which units leave a node that is emptied, and in which order.
import type { NodeSets } from '../../proto/node-sets';

/** A process of the node, as far as it matters here. */
export interface DrainCandidate {
  readonly pid: number;
  readonly name: string;
  /** PID of its parent, if that is a resident too. */
  readonly parent: number | undefined;
  /** Where it was born. */
  readonly home: number;
  /** Moved here from another node, with all that belongs to it. */
  readonly isGuest: boolean;
  /** It can be moved without its parent: not so the members of a guest. */
  readonly isTreeRoot: boolean;
  /** Whether it is to leave: guests always are, others when they may move by themselves. */
  readonly mustLeave: boolean;
  /** CPUs that it and its descendants used over the last second. */
  readonly load: number;
  /** Where it and its descendants may run. */
  readonly nodes: NodeSets;
  /** Memory of it and its descendants. */
  readonly rssBytes: number;
}

/**
 * The units to move: the topmost processes that are to leave; of one that could not, `stuck`, those below it.
 * Guests first, for they were only lent, and the larger before the smaller, so that all end together.
 */
export function treesToDrain(
  candidates: readonly DrainCandidate[],
  stuck: ReadonlySet<number>,
): DrainCandidate[] {
  const byPid = new Map(candidates.map((candidate) => [candidate.pid, candidate]));
  const isDrainRoot = (candidate: DrainCandidate): boolean =>
    candidate.isTreeRoot && candidate.mustLeave && !stuck.has(candidate.pid);
  const migratesWithAncestor = (candidate: DrainCandidate): boolean => {
    const seen = new Set<number>(); // a snapshot of processes that come and go may have circles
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
