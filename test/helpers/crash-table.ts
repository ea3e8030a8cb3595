// The table of docs/migration.md as data: what becomes of a program when something dies at a given moment of
// its move. Pure.
import type { Failpoint } from '../../agent/platform/daemon/failpoints';

/** The moments of a move in order: the names of the agents' failpoints. */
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

/** A unit's first move, from its home n1 to n2; or its next one, from n2 to n3. */
export type MigrationKind = 'first' | 'onward';
export type Role = 'home' | 'source' | 'target';

/**
 * What becomes of a program: it goes on at the source or at the target (`either` where both are right,
 * depending on who is faster), its parent sees it killed, or it is gone everywhere and its parent with it.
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

/** The cells of a row: one letter a moment, blanks ignored; `-` where there is nothing that could die. */
export function cellsOf(row: string): Cell[] {
  const letters = [...row.replaceAll(' ', '')];
  if (letters.length !== MIGRATION_FAILPOINTS.length)
    throw new Error(`a row has ${MIGRATION_FAILPOINTS.length} letters, not ${letters.length}: ${row}`);
  return MIGRATION_FAILPOINTS.flatMap((failpoint, index) => {
    const expected = LETTERS[letters[index] ?? ''];
    return expected === undefined ? [] : [{ failpoint, expected }];
  });
}

export function nodeOf(migration: MigrationKind, role: Role): string {
  if (role === 'home') return 'n1';
  const first = role === 'source' ? 'n1' : 'n2';
  const onward = role === 'source' ? 'n2' : 'n3';
  return migration === 'first' ? first : onward;
}

/** The node whose agent comes to a moment. */
export function nodeOfFailpoint(migration: MigrationKind, failpoint: MigrationFailpoint): string {
  return nodeOf(migration, failpoint.slice(0, failpoint.indexOf('-')) as Role);
}
