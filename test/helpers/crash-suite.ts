// The tests of one event at all moments of a move. The event is played once for all of them, since each
// play takes as long as the move and the recovery from it.
import type { CrashLab } from './crash-lab';
import type { Observation } from './crash-matrix';
import type { Cell, MigrationFailpoint } from './crash-table';
import { sample } from './sample';

const SCENARIO_TIMEOUT_MS = 240_000;
const SAMPLED = 3; // moments of a row

export interface CrashSuite {
  readonly cells: readonly Cell[];
  readonly run: (cells: readonly Cell[]) => Promise<ReadonlyMap<MigrationFailpoint, Observation>>;
  readonly check: (cell: Cell, observed: Observation | undefined) => void;
}

/** Declares a test for each moment, and one that nothing is left of any unit. */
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
