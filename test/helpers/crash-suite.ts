// Declares the Jest tests for one row of the crash matrix, which tests one failure event at every failpoint
// (named step) of a migration. The event is triggered once for all tests of the row, because each run takes
// as long as a migration plus the recovery.
import type { CrashLab } from './crash-lab';
import type { Observation } from './crash-matrix';
import type { Cell, MigrationFailpoint } from './crash-table';
import { sample } from './sample';

const SCENARIO_TIMEOUT_MS = 240_000;
const SAMPLED = 3; // failpoints tested per row, unless KRG_LONG is set

export interface CrashSuite {
  readonly cells: readonly Cell[];
  readonly run: (cells: readonly Cell[]) => Promise<ReadonlyMap<MigrationFailpoint, Observation>>;
  readonly check: (cell: Cell, observed: Observation | undefined) => void;
}

/**
 * Declares one test per sampled failpoint, and a final test that no process tree has left anything behind.
 */
export function testEachFailpoint(crashLab: CrashLab, { cells: all, run, check }: CrashSuite): void {
  const cells = sample(all, SAMPLED);
  let observed: ReadonlyMap<MigrationFailpoint, Observation>;

  beforeAll(async () => {
    observed = await run(cells);
  }, SCENARIO_TIMEOUT_MS);

  test.each(cells)('at $failpoint: $expected', (cell) => check(cell, observed.get(cell.failpoint)));

  test('leaves nothing behind', async () => {
    expect(await crashLab.findLeftovers()).toBe('');
  });
}
