// The rules for the home record, which the home node (where a process tree started) keeps for each migrated
// tree. The record says "generation n runs on node x", and is the only authority on the tree's location. A
// migration commits with a compare-and-set to generation n + 1 on the target. The functions are pure; the
// code in agent/migration/home calls them. See docs/design/migration-protocol.md.
import type { TreeCopy, HomeAnswer, TreeRef } from './types';

/**
 * A planned migration. `before` identifies the tree's current generation, and `after` the generation that a
 * commit creates.
 */
export interface MigrationPlan {
  readonly source: number;
  readonly target: number;
  readonly before: TreeRef;
  readonly after: TreeRef;
}

// Number of distinct migration IDs per millisecond. With this factor, IDs stay below 2^53 until the year
// 2248.
const IDS_PER_MS = 1024;

/**
 * Returns the ID for this home node's next migration attempt. The ID is higher than `last`. It is also higher
 * than the IDs of earlier agent runs, unless the wall clock (`wallMs`) has been set back. In that case
 * `random`, a number in [0, 1), makes a collision unlikely.
 */
export function nextMigrationId(last: number, wallMs: number, random: number): number {
  return Math.max(last + 1, Math.floor(wallMs) * IDS_PER_MS + Math.floor(random * IDS_PER_MS));
}

/**
 * Returns the generation of a tree's first commit.
 *
 * @param visited the home node, followed by the target of each commit
 */
export function firstGenerationOf(generation: number, visited: readonly number[]): number {
  return generation - (visited.length - 2);
}

/**
 * Builds the home node's reply to `Locate`: the node and generation of the last commit (both 0 without a
 * record), and whether a migration is in progress.
 */
export function locate(record: TreeCopy | undefined, isMigrating: boolean): HomeAnswer {
  return { node: record?.node ?? 0, generation: record?.generation ?? 0, migrating: isMigrating };
}

/**
 * Plans a migration from the location in the record. A tree without a record has never migrated, and is on
 * the home node `self` in generation 0.
 *
 * @param firstGeneration the generation that the commit creates if the tree has no record; see
 *   agent/migration/home/first-generation.ts
 */
export function planMigration(
  self: number,
  record: TreeCopy | undefined,
  {
    pid,
    target,
    migrationId,
  }: { readonly pid: number; readonly target: number; readonly migrationId: number },
  firstGeneration: number,
): MigrationPlan {
  return {
    source: record?.node ?? self,
    target,
    before: { pid, generation: record?.generation ?? 0, migrationId },
    after: { pid, generation: record === undefined ? firstGeneration : record.generation + 1, migrationId },
  };
}

/**
 * Returns whether the record is unchanged since the migration was planned. If the record has changed, another
 * decision was made in the meantime and this migration must not commit.
 */
export function mayCommit(
  record: TreeCopy | undefined,
  { before, source }: Pick<MigrationPlan, 'before' | 'source'>,
): boolean {
  if (before.generation === 0) return record === undefined;
  return record?.generation === before.generation && record.node === source;
}

/**
 * Returns what happens to the source copy after the commit. The original processes on the home node become
 * deputies, the relays that keep their PIDs. A guest (a copy from an earlier migration) is discarded.
 */
export function sourceCleanupKind({ before }: Pick<MigrationPlan, 'before'>): 'deputies' | 'discard' {
  return before.generation === 0 ? 'deputies' : 'discard';
}

/**
 * Returns the source of the last migration, which may still have a frozen copy of the previous generation. A
 * restarted home agent resends `Discard` to that node. Returns undefined if the source is `node` itself.
 *
 * @param node the tree's current node
 * @param visited the nodes on which the tree has run, in order
 */
export function previousSourceNode(node: number, visited: readonly number[]): number | undefined {
  const source = visited.at(-2);
  return source === node ? undefined : source;
}
