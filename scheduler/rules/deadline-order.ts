// Orders the process trees that leave a node before a deadline, so that the most work is saved. The function
// is pure; agent/scheduling/drain/departure.ts calls it on the departing node.
import { estimateMigrationCostMs } from '../load/migration-cost';

/** A tree that is lost unless it leaves in time. */
export interface WorkAtRisk {
  readonly pid: number;
  /** The CPU time that the tree has used on all nodes. */
  readonly cpuMs: number;
  readonly rssBytes: number;
}

export interface TransferEstimate {
  /** The time until the deadline. */
  readonly remainingMs: number;
  /** The bandwidth of the departing node, which all of its migrations share. */
  readonly bytesPerS: number;
  /** The duration of one migration, apart from the memory transfer. */
  readonly fixedCostMs: number;
}

export interface DeadlinePlan<Tree> {
  /** The trees that are expected to leave in time, in the order in which to start them. */
  readonly inTime: readonly Tree[];
  /** The other trees, in the order in which to try them if the estimate turns out to be pessimistic. */
  readonly late: readonly Tree[];
  /**
   * Whether `inTime` needs more than half of the remaining time. Few migrations should then run concurrently,
   * because transfers that share a slower link than expected would all finish too late.
   */
  readonly isTight: boolean;
}

/**
 * Chooses the trees to migrate before the deadline. This is a knapsack problem: CPU time is the value, and
 * transfer time is the weight. The function fills the time greedily by value per weight, once from nothing
 * and once starting with the most valuable tree that fits, and takes the better result. That result is worth
 * at least half of the optimum, and is close to the optimum if the trees are small compared with the time.
 */
export function planForDeadline<Tree extends WorkAtRisk>(
  trees: readonly Tree[],
  { remainingMs, bytesPerS, fixedCostMs }: TransferEstimate,
): DeadlinePlan<Tree> {
  const costMs = ({ rssBytes }: Tree): number => estimateMigrationCostMs(rssBytes, bytesPerS, fixedCostMs);
  const workMs = ({ cpuMs }: Tree): number => Math.max(1, cpuMs); // an idle program is worth saving too
  const total = (set: Iterable<Tree>, measure: (tree: Tree) => number): number =>
    [...set].reduce((sum, tree) => sum + measure(tree), 0);
  const fill = (order: readonly Tree[]): Set<Tree> => {
    const chosen = new Set<Tree>();
    let leftMs = remainingMs;
    for (const tree of order) {
      if (chosen.has(tree) || costMs(tree) > leftMs) continue;
      chosen.add(tree);
      leftMs -= costMs(tree);
    }
    return chosen;
  };
  const byDensity = [...trees].sort(
    (left, right) => workMs(right) / costMs(right) - workMs(left) / costMs(left) || left.pid - right.pid,
  );
  const mostValuable = byDensity
    .filter((tree) => costMs(tree) <= remainingMs)
    .sort((left, right) => workMs(right) - workMs(left))
    .slice(0, 1);
  const [greedy, seeded] = [fill(byDensity), fill([...mostValuable, ...byDensity])];
  const chosen = total(seeded, workMs) > total(greedy, workMs) ? seeded : greedy;
  return {
    inTime: byDensity.filter((tree) => chosen.has(tree)),
    late: byDensity.filter((tree) => !chosen.has(tree)),
    isTight: total(chosen, costMs) > remainingMs / 2,
  };
}
