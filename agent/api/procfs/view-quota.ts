// Limits what all untrusted nodes together contribute to the cluster-wide /proc. The agent keeps each node's last
// view, and copies all views on its main thread for every listing, so a limit for each node is not enough. No I/O.
import type { NodeView } from './node-view';

/** Half is divided equally among the untrusted nodes, and half goes to whichever nodes need more. */
const MAX_TOTAL_COST = 128 << 20;
/** The objects that a row needs in the caches and in one listing. */
const COST_PER_ROW = 1024;
/** The machine-wide files are strings in the heap, which every listing parses and copies several times. */
const COST_PER_CHARACTER = 16;

/** Returns the cost of keeping and listing a view, in units that correspond to a byte of a row. */
export function costOfView({ rows, machine }: Pick<NodeView, 'rows' | 'machine'>): number {
  const characters = machine.values().reduce((sum, text) => sum + text.length, 0);
  return rows.reduce((sum, row) => sum + row.length + COST_PER_ROW, characters * COST_PER_CHARACTER);
}

export class ViewQuota {
  private readonly costByNode = new Map<number, number>();

  /**
   * Raises a node's reservation to at least `cost`, or returns false if the cost exceeds the quota.
   *
   * @param nodeCount the number of untrusted nodes in the cluster
   */
  reserve(node: number, cost: number, nodeCount: number): boolean {
    const guarantee = MAX_TOTAL_COST / 2 / nodeCount;
    const wanted = new Map(this.costByNode).set(node, Math.max(cost, this.costByNode.get(node) ?? 0));
    const excess = wanted.values().reduce((sum, each) => sum + Math.max(0, each - guarantee), 0);
    if (cost > guarantee && excess > MAX_TOTAL_COST / 2) return false;
    this.costByNode.set(node, wanted.get(node) ?? cost);
    return true;
  }

  /** Lowers a node's reservation, after the node's larger view has been dropped. */
  lowerTo(node: number, cost: number): void {
    this.costByNode.set(node, Math.min(cost, this.costByNode.get(node) ?? 0));
  }
}
