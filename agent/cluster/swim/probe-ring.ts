// Who watches whom: all nodes stand in one circle, and each asks the next in it every other time. So nobody
// waits for long until somebody asks it, which chance alone cannot promise.
import { memberAt, type MemberTable } from './member-table';

/**
 * The node that this one watches, as it was found in a table: it is looked for anew when something has
 * changed.
 */
export interface RingSuccessor {
  readonly table: MemberTable;
  /** 0: nobody. */
  readonly nodeId: number;
}

// ids in a piece of the table: the circle grows by whole ones, so that newcomers seldom change it
const CHUNK_SIZE = 64;
const GOLDEN_RATIO_CONJUGATE = (Math.sqrt(5) - 1) / 2;

/**
 * Whom a node watches: the next in the circle that is believed alive. The circle steps over ids by the golden
 * section, since neighbours by number share a rack and a plug.
 */
export function findRingSuccessor(selfId: number, table: MemberTable): RingSuccessor {
  let size = CHUNK_SIZE;
  while (size < table.chunks.length * CHUNK_SIZE) size *= 2;
  const step = Math.floor(GOLDEN_RATIO_CONJUGATE * size) | 1; // odd, so that the circle passes all ids before it closes
  for (let id = (selfId + step) % size; id !== selfId; id = (id + step) % size) {
    if (memberAt(table, id)?.status === 'alive') return { table, nodeId: id };
  }
  return { table, nodeId: 0 };
}
