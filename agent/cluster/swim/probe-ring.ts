// Arranges all nodes in a fixed ring for the SWIM failure detector. Except in small clusters (see
// small-cluster.ts), each node sends every second probe to its successor in the ring. This bounds the time
// until a node is probed, which random selection alone cannot guarantee.
import { memberAt, type MemberTable } from './member-table';

/**
 * This node's successor, cached together with the table from which it was computed. The successor is
 * recomputed when the table changes.
 */
export interface RingSuccessor {
  readonly table: MemberTable;
  /** 0 if no other node is alive. */
  readonly nodeId: number;
}

// Number of IDs in one chunk of the member table. The ring starts at this size and grows by doubling, so that
// a joining node rarely changes the order.
const CHUNK_SIZE = 64;
const GOLDEN_RATIO_CONJUGATE = (Math.sqrt(5) - 1) / 2;

/**
 * Finds the next alive node after `selfId` in the ring. The ring steps through the IDs with a golden-ratio
 * stride, because nodes with adjacent IDs tend to share a rack and a power supply, and so fail together.
 */
export function findRingSuccessor(selfId: number, table: MemberTable): RingSuccessor {
  let size = CHUNK_SIZE;
  while (size < table.chunks.length * CHUNK_SIZE) size *= 2;
  // The size is a power of two, so an odd stride visits every ID before the ring closes.
  const step = Math.floor(GOLDEN_RATIO_CONJUGATE * size) | 1;
  for (let id = (selfId + step) % size; id !== selfId; id = (id + step) % size) {
    if (memberAt(table, id)?.status === 'alive') return { table, nodeId: id };
  }
  return { table, nodeId: 0 };
}
