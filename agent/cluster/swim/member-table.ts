// The SWIM failure detector's table of members, as an immutable value with structural sharing. Ten thousand
// simulated nodes that agree can share one table, and changing one member copies only one chunk of 64
// entries.
import type { MemberStatus, MemberUpdate } from './messages';

const CHUNK_BITS = 6;
const CHUNK_SIZE = 1 << CHUNK_BITS;

type Chunk = ReadonlyArray<MemberUpdate | undefined>;

export interface MemberTable {
  /** The entry for node i is `chunks[floor(i / 64)][i % 64]`. */
  readonly chunks: ReadonlyArray<Chunk | undefined>;
  /** The node IDs that the table was created with, in ascending order. Derived tables share this array. */
  readonly baseIds: readonly number[];
  /** Node IDs that were added later, in order of arrival. */
  readonly addedIds: readonly number[];
  readonly counts: Readonly<Record<MemberStatus, number>>;
  /** Cached result of `allMembers`. Only a table returned by `createMemberBase` has this field. */
  readonly list?: readonly MemberUpdate[];
}

/** An initial table that is built once and can be shared by many nodes. */
export type MemberBase = MemberTable;

const EMPTY: MemberTable = {
  chunks: [],
  baseIds: [],
  addedIds: [],
  counts: { alive: 0, suspect: 0, dead: 0, left: 0 },
};

/** Builds an initial table. If two updates describe the same node, the later one in the array wins. */
export function createMemberBase(updates: readonly MemberUpdate[]): MemberBase {
  const byId = new Map(updates.map((update) => [update.nodeId, update]));
  const baseIds = [...byId.keys()].sort((left, right) => left - right);
  const chunks: (MemberUpdate | undefined)[][] = [];
  const counts = { ...EMPTY.counts };
  for (const update of byId.values()) {
    const chunk = (chunks[update.nodeId >> CHUNK_BITS] ??= newChunk());
    chunk[update.nodeId & (CHUNK_SIZE - 1)] = update;
    counts[update.status] += 1;
  }
  const base = { chunks: Array.from(chunks), baseIds, addedIds: [], counts };
  return { ...base, list: allMembers(base) };
}

/** Returns the latest update about a node, or undefined if the node is unknown. */
export function memberAt(table: MemberTable, nodeId: number): MemberUpdate | undefined {
  return table.chunks[nodeId >> CHUNK_BITS]?.[nodeId & (CHUNK_SIZE - 1)];
}

/** Returns a copy of the table in which `update` replaces any entry for the same node. */
export function withMember(table: MemberTable, update: MemberUpdate): MemberTable {
  const index = update.nodeId >> CHUNK_BITS;
  const previous = memberAt(table, update.nodeId);
  const chunk = (table.chunks[index] ?? newChunk()).slice();
  chunk[update.nodeId & (CHUNK_SIZE - 1)] = update;
  const chunks = table.chunks.slice();
  while (chunks.length < index) chunks.push(undefined);
  chunks[index] = chunk;
  const addedIds = previous === undefined ? [...table.addedIds, update.nodeId] : table.addedIds;
  return {
    chunks,
    baseIds: table.baseIds,
    addedIds,
    counts: updateCounts(table.counts, previous?.status, update.status),
  };
}

/** Returns the number of nodes in the table, regardless of status. */
export function sizeOf(table: MemberTable): number {
  return table.baseIds.length + table.addedIds.length;
}

/**
 * Returns the node ID at a position from 0 to `sizeOf(table) - 1`. A position out of range returns 0, which
 * is not a valid node ID.
 */
export function idAt({ baseIds, addedIds }: MemberTable, position: number): number {
  return (position < baseIds.length ? baseIds[position] : addedIds[position - baseIds.length]) ?? 0;
}

/** Returns all entries, in the order of `idAt`. */
export function allMembers(table: MemberTable): readonly MemberUpdate[] {
  if (table.list !== undefined) return table.list;
  const members: MemberUpdate[] = [];
  for (let position = 0; position < sizeOf(table); position += 1) {
    const member = memberAt(table, idAt(table, position));
    if (member !== undefined) members.push(member);
  }
  return members;
}

function newChunk(): (MemberUpdate | undefined)[] {
  return new Array<MemberUpdate | undefined>(CHUNK_SIZE).fill(undefined);
}

function updateCounts(
  counts: MemberTable['counts'],
  previous: MemberStatus | undefined,
  status: MemberStatus,
): MemberTable['counts'] {
  if (previous === status) return counts;
  const next = { ...counts };
  if (previous !== undefined) next[previous] -= 1;
  next[status] += 1;
  return next;
}
