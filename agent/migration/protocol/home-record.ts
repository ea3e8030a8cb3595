// The home's record of a unit as an automaton: incarnation n on a node, a move under way or not,
// compare-and-set to n + 1 elsewhere. This record alone decides where a unit is.
import type { TreeCopy, HomeAnswer, TreeRef } from './types';

/** A move of a unit: what it is before and what it will be after, if it is committed. */
export interface MigrationPlan {
  readonly source: number;
  readonly target: number;
  readonly before: TreeRef;
  readonly after: TreeRef;
}

// so many attempts a millisecond can be told apart; 2^53 then lasts until the year 2248
const IDS_PER_MS = 1024;

/**
 * Number of the next attempt to move anything from this home: higher than `last`, and higher than those of an
 * earlier agent as long as the wall clock (`wallMs`) does not go backwards. `chance`, in [0, 1), keeps them
 * apart even then.
 */
export function nextMigrationId(last: number, wallMs: number, random: number): number {
  return Math.max(last + 1, Math.floor(wallMs) * IDS_PER_MS + Math.floor(random * IDS_PER_MS));
}

/** Where the home says a unit is: the last commit, and whether a move is under way. */
export function locate(record: TreeCopy | undefined, isMigrating: boolean): HomeAnswer {
  return { node: record?.node ?? 0, generation: record?.generation ?? 0, migrating: isMigrating };
}

/** A move from where the record says it is; one that was never away is at `self` in incarnation 0. */
export function planMigration(
  self: number,
  record: TreeCopy | undefined,
  {
    pid,
    target,
    migrationId,
  }: { readonly pid: number; readonly target: number; readonly migrationId: number },
): MigrationPlan {
  const generation = record?.generation ?? 0;
  return {
    source: record?.node ?? self,
    target,
    before: { pid, generation, migrationId },
    after: { pid, generation: generation + 1, migrationId },
  };
}

/**
 * Whether the record is still the one the move began with: otherwise somebody else has decided meanwhile, and
 * it must not be committed.
 */
export function mayCommit(
  record: TreeCopy | undefined,
  { before, source }: Pick<MigrationPlan, 'before' | 'source'>,
): boolean {
  if (before.generation === 0) return record === undefined;
  return record?.generation === before.generation && record.node === source;
}

/**
 * What becomes of the source's copy after the commit: the first one was born here and leaves deputies, of a
 * body nothing stays.
 */
export function sourceCleanupKind({ before }: Pick<MigrationPlan, 'before'>): 'deputies' | 'discard' {
  return before.generation === 0 ? 'deputies' : 'discard';
}

/**
 * The node that may still hold a frozen copy of the incarnation before, to be told once more by a home that
 * was started again.
 */
export function previousSourceNode(node: number, visited: readonly number[]): number | undefined {
  const source = visited.at(-2);
  return source === node ? undefined : source;
}
