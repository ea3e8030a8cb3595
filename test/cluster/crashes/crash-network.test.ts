// Crash tests that partition the network between two nodes at each step (failpoint) of a migration, in one
// direction or both. The partition outlasts every RPC timeout and is then healed.
//
// A "first" migration goes from the home node n1 to n2, and an "onward" migration from n2 to n3.
import { setTimeout as delay } from 'node:timers/promises';
import { CrashLab } from '../../helpers/crash-lab';
import { expectOutcome, runScenario } from '../../helpers/crash-matrix';
import { testEachFailpoint } from '../../helpers/crash-suite';
import { TEMPORARY_PARTITION } from '../../helpers/crash-rows';
import {
  cellsOf,
  nodeOf,
  type Cell,
  type MigrationFailpoint,
  type MigrationKind,
} from '../../helpers/crash-table';
import { compileFixture, scratchDirectory } from '../../helpers/migration';
import { sample } from '../../helpers/sample';

const scratch = scratchDirectory();
const crashLab = new CrashLab();
let program: string;

/**
 * Duration of the partition. The value exceeds the 8 s after which a connection to a silent peer counts as
 * dead, and is far below the timeout after which a remote node is considered lost.
 */
const PARTITION_MS = 12_000;

type Direction = 'both ways' | 'one way' | 'the other way';
const DIRECTIONS: readonly Direction[] = ['both ways', 'one way', 'the other way'];

// Unless KRG_LONG is set, one-way partitions are limited to first migrations and to one direction, because
// these scenarios differ only in which node notices the partition first.
const SCENARIOS = TEMPORARY_PARTITION.flatMap((row) =>
  DIRECTIONS.filter(
    (direction) =>
      direction === 'both ways' ||
      (direction === 'one way' && row.migration === 'first') ||
      process.env.KRG_LONG !== undefined,
  ).map((direction) => ({
    ...row,
    direction,
    from: nodeOf(row.migration, row.between[0]),
    to: nodeOf(row.migration, row.between[1]),
  })),
);

beforeAll(() => {
  program = compileFixture('journal', scratch.path);
});

afterAll(async () => {
  await crashLab.stop();
  scratch.remove();
});

async function partition(from: string, to: string, direction: Direction): Promise<void> {
  if (direction === 'the other way') await crashLab.lab.partition(to, from, { oneWay: true });
  else await crashLab.lab.partition(from, to, { oneWay: direction === 'one way' });
}

// Failpoints at which the source has already received the Dump request. A one-way partition may still let the
// source's reply reach the home node, in which case the migration continues.
const DUMPING: readonly MigrationFailpoint[] = [
  'source-frozen',
  'source-dumped',
  'target-arrived',
  'source-sent',
];

// Failpoints at which the target has already been asked to restore. A one-way partition may still let the
// home node learn that the restored copy is paused and ready, which is enough for the commit.
const RESTORING: readonly MigrationFailpoint[] = ['target-restoring', 'target-paused'];

function mayStillCommit(migration: MigrationKind, { failpoint, expected }: Cell): boolean {
  return (
    expected === 'source' &&
    (RESTORING.includes(failpoint) || (migration === 'onward' && DUMPING.includes(failpoint)))
  );
}

describe.each(sample(SCENARIOS, 3))(
  '$migration migration, temporary partition between $between ($direction)',
  ({ migration, from, to, direction, row }) => {
    testEachFailpoint(crashLab, {
      cells: cellsOf(row).map((cell) =>
        direction !== 'both ways' && mayStillCommit(migration, cell)
          ? { ...cell, expected: 'either' as const }
          : cell,
      ),
      run: (cells) =>
        runScenario(crashLab, program, scratch.path, {
          migration,
          cells,
          event: async () => {
            await partition(from, to, direction);
            crashLab.releaseAll();
            await delay(PARTITION_MS); // a fixed delay, because the duration is what is tested
            await crashLab.lab.heal();
          },
        }),
      check: (cell, observed) => expectOutcome(cell, observed, true),
    });
  },
);
