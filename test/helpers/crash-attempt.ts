// Crash test helper for a single migration that runs into a fault prepared in advance, such as a helper
// program replaced by one that fails, or a full disk. In contrast, crash-matrix.ts pauses migrations at
// failpoints and injects the fault during the pause.
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import type { CrashLab } from './crash-lab';
import { observe, migrateToSource, type Observation } from './crash-matrix';
import { nodeOf, type MigrationKind, type Outcome } from './crash-table';
import { JournalFixture } from './crash-fixtures';

export interface Attempt {
  readonly migration: MigrationKind;
  readonly expected: Outcome;
  /** Sets up the fault. Called when the test process (`fixture`) is running on the source node. */
  readonly before: (fixture: JournalFixture) => Promise<void> | void;
  /** Removes the fault. Called after the migration has ended. */
  readonly after: () => Promise<void> | void;
}

/**
 * Starts a fixture process, sets up the fault, attempts the migration, and returns what happened to the
 * process.
 */
export async function attemptMigration(
  crashLab: CrashLab,
  program: string,
  scratch: string,
  { migration, expected, before, after }: Attempt,
): Promise<Observation> {
  await crashLab.ensureReady();
  const [fixture] = await JournalFixture.startAll(
    crashLab.lab,
    program,
    mkdtempSync(join(scratch, 'attempt-')),
    ['one'],
  );
  if (fixture === undefined) throw new Error('no fixture was started');
  if (migration === 'onward') await migrateToSource(crashLab, [fixture]);
  await before(fixture);
  try {
    fixture.startMigration(crashLab.lab, nodeOf(migration, 'target'));
    return await observe(crashLab, migration, { fixture, expected });
  } finally {
    await after();
  }
}
