// The network between two nodes is cut at every moment of a move, both ways or one way, for longer than any
// call waits, and healed.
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
 * Longer than what a silent peer is given (8 s until the connection counts as dead), far below the limit for
 * a lost host.
 */
const PARTITION_MS = 12_000;

type Direction = 'both ways' | 'one way' | 'the other way';
const DIRECTIONS: readonly Direction[] = ['both ways', 'one way', 'the other way'];

// Of the one-way cuts all but one only in the long form: what differs between them is who notices first.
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

// One direction still carries what the source does with the word to dump, once it has that: the home may hear
// of the images, and then the move goes on.
const DUMPING: readonly MigrationFailpoint[] = [
  'source-frozen',
  'source-dumped',
  'target-arrived',
  'source-sent',
];

// So does one with what the target does once it is asked to restore: the home may hear that it holds, and
// needs no more.
const RESTORING: readonly MigrationFailpoint[] = ['target-restoring', 'target-paused'];

function mayStillCommit(move: MigrationKind, { failpoint, expected }: Cell): boolean {
  return (
    expected === 'source' &&
    (RESTORING.includes(failpoint) || (move === 'onward' && DUMPING.includes(failpoint)))
  );
}

describe.each(sample(SCENARIOS, 3))(
  '$migration move, cut between $between $direction',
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
            await delay(PARTITION_MS); // the length of the cut is the event itself
            await crashLab.lab.heal();
          },
        }),
      check: (cell, observed) => expectOutcome(cell, observed, true),
    });
  },
);
