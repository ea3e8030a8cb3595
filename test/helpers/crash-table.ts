// Types and helpers for the crash matrix (docs/reference/crash-matrix.md), which specifies what happens to a
// process when something fails at a given step of its migration. The rows are in crash-rows.ts.
import type { Failpoint } from '../../agent/platform/daemon/failpoints';

/**
 * The failpoints of a migration, in order. A failpoint is a named step at which a test can pause an agent.
 * The prefix is the role of the node whose agent reaches the step.
 */
export const MIGRATION_FAILPOINTS = [
  'home-described',
  'target-prepared',
  'home-prepared',
  'source-frozen',
  'source-dumped',
  'target-arrived',
  'source-sent',
  'home-dumped',
  'target-restoring',
  'target-paused',
  'home-restored',
  'home-committed',
  'target-resuming',
  'target-running',
  'source-injecting',
  'source-ended',
  'home-done',
] as const satisfies readonly Failpoint[];

export type MigrationFailpoint = (typeof MIGRATION_FAILPOINTS)[number];

/**
 * `first` migrates a process tree from its home node n1 to n2. `onward` migrates an already remote tree from
 * n2 to n3.
 */
export type MigrationKind = 'first' | 'onward';
export type Role = 'home' | 'source' | 'target';

/**
 * The fate of a process after a failure:
 * - `source`, `target`: the process continues on that node.
 * - `either`: the process continues on either node, depending on a race.
 * - `killed`: the parent sees the process die from SIGKILL.
 * - `gone`: the process exists on no node, and its parent has died too.
 */
export type Outcome = 'source' | 'target' | 'either' | 'killed' | 'gone';

const LETTERS: Readonly<Record<string, Outcome>> = {
  S: 'source',
  T: 'target',
  e: 'either',
  K: 'killed',
  G: 'gone',
};

export interface Cell {
  readonly failpoint: MigrationFailpoint;
  readonly expected: Outcome;
}

/**
 * Parses a row of the matrix, which has one letter per failpoint (see LETTERS). Spaces are ignored. A `-`
 * produces no cell, and marks a failpoint at which the row's failure cannot occur, for example because the
 * helper that the row kills is not running.
 */
export function cellsOf(row: string): Cell[] {
  const letters = [...row.replaceAll(' ', '')];
  if (letters.length !== MIGRATION_FAILPOINTS.length)
    throw new Error(`a row has ${MIGRATION_FAILPOINTS.length} letters, not ${letters.length}: ${row}`);
  return MIGRATION_FAILPOINTS.flatMap((failpoint, index) => {
    const expected = LETTERS[letters[index] ?? ''];
    return expected === undefined ? [] : [{ failpoint, expected }];
  });
}

/** Returns the name of the lab node that has `role` in this kind of migration. */
export function nodeOf(migration: MigrationKind, role: Role): string {
  if (role === 'home') return 'n1';
  const first = role === 'source' ? 'n1' : 'n2';
  const onward = role === 'source' ? 'n2' : 'n3';
  return migration === 'first' ? first : onward;
}

/** Returns the name of the lab node whose agent reaches `failpoint`. */
export function nodeOfFailpoint(migration: MigrationKind, failpoint: MigrationFailpoint): string {
  return nodeOf(migration, failpoint.slice(0, failpoint.indexOf('-')) as Role);
}
