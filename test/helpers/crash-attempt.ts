// One move that meets a fault of its own making, instead of being held: a program that is exchanged for one
// that fails, a full disk.
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import type { CrashLab } from './crash-lab';
import { observe, migrateToSource, type Observation } from './crash-matrix';
import { nodeOf, type MigrationKind, type Outcome } from './crash-table';
import { JournalFixture } from './crash-fixtures';

export interface Attempt {
  readonly move: MigrationKind;
  readonly expected: Outcome;
  /** Prepares the fault, once the victim runs at the source. */
  readonly before: (fixture: JournalFixture) => Promise<void> | void;
  /** Takes it back, once the move has come to its end. */
  readonly after: () => Promise<void> | void;
}

/** Starts a victim, moves it into the fault and tells what became of it. */
export async function attemptMigration(
  crashLab: CrashLab,
  program: string,
  scratch: string,
  { move, expected, before, after }: Attempt,
): Promise<Observation> {
  await crashLab.ensureReady();
  const [fixture] = await JournalFixture.startAll(
    crashLab.lab,
    program,
    mkdtempSync(join(scratch, 'attempt-')),
    ['one'],
  );
  if (fixture === undefined) throw new Error('no victim was started');
  if (move === 'onward') await migrateToSource(crashLab, [fixture]);
  await before(fixture);
  try {
    fixture.startMigration(crashLab.lab, nodeOf(move, 'target'));
    return await observe(crashLab, move, { fixture, expected });
  } finally {
    await after();
  }
}
