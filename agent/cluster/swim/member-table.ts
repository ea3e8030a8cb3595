// All members, as a value that shares its pieces: ten thousand simulated nodes that agree share one table,
// and a difference costs one piece.
import type { MemberStatus, MemberUpdate } from './messages';

const CHUNK_BITS = 6;
const CHUNK_SIZE = 1 << CHUNK_BITS;

type Chunk = ReadonlyArray<MemberUpdate | undefined>;

export interface MemberTable {
  /** The update of node i is in piece i / 64 at i % 64. */
  readonly chunks: ReadonlyArray<Chunk | undefined>;
  /** The ids it was made with, ascending; shared. */
  readonly baseIds: readonly number[];
  /** Ids that came later, in the order they came. */
  readonly addedIds: readonly number[];
  readonly counts: Readonly<Record<MemberStatus, number>>;
  /** All updates where somebody has listed them already; only of a base. */
  readonly list?: readonly MemberUpdate[];
}

/** A table to start from, made once and shared by many nodes. */
export type MemberBase = MemberTable;

const EMPTY: MemberTable = {
  chunks: [],
  baseIds: [],
  addedIds: [],
  counts: { alive: 0, suspect: 0, dead: 0, left: 0 },
};

/** A base of these updates; of two about one node the later counts. */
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

/** What is known of a node; undefined when nobody has spoken of it. */
export function memberAt(table: MemberTable, nodeId: number): MemberUpdate | undefined {
  return table.chunks[nodeId >> CHUNK_BITS]?.[nodeId & (CHUNK_SIZE - 1)];
}

/** The table with this update in place of the one about the same node. */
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

/** How many nodes are in the table, whatever their status. */
export function sizeOf(table: MemberTable): number {
  return table.baseIds.length + table.addedIds.length;
}

/** The id at a position from 0 to `sizeOf(table) - 1`; 0, which is nobody, beyond. */
export function idAt({ baseIds, addedIds }: MemberTable, position: number): number {
  return (position < baseIds.length ? baseIds[position] : addedIds[position - baseIds.length]) ?? 0;
}

/** All updates, in the order of `idAt`. */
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
