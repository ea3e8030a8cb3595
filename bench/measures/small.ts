// Benchmark: migration of a small process. Measures the duration of the `migrate` command and the downtime,
// on idle and on busy nodes. The baseline is plain CRIU.
import { criuCommandOf, dumpAndRestoreScript } from '../peers/plain-criu';
import { spreadOf } from '../report/format';
import { describeConditions, publish } from '../report/results';
import type { Row } from '../report/rows';
import { DowntimeFixture } from './downtime-fixture';
import { BenchLab } from './lab';
import { timeCommand } from './start-times';

const MEMORY = { sizeMib: 1 };
const MIGRATION_COUNT = 20; // even, so the process ends on its home node
const LOOPS_PER_NODE = 2;

function targetRow(what: string, maxMs: number): Row {
  return { what, unit: 'ms', target: { kind: 'at most', value: maxMs } };
}

const COMMAND = targetRow('total time of the migrate command, small program', 250);
const DOWNTIME = targetRow('downtime of a small program', 35);
const BUSY_DOWNTIME = targetRow('downtime of a small program, busy programs on both nodes', 60);

/** The result rows with their targets, before values are measured. */
export const smallTargetRows: readonly Row[] = [COMMAND, DOWNTIME, BUSY_DOWNTIME];

interface MigrationTimes {
  readonly commandMs: number;
  readonly gapMs: number;
}

interface Pair {
  readonly krg: MigrationTimes;
  readonly plain: MigrationTimes;
}

async function measure(lab: BenchLab): Promise<Pair[]> {
  const [program, spawn, criu] = [lab.compile('gap'), lab.compile('spawn'), await criuCommandOf(lab, 'n1')];
  const timeMigration = async (
    fixture: DowntimeFixture,
    command: readonly string[],
  ): Promise<MigrationTimes> => {
    let commandMs = NaN;
    const pauses = await fixture.measurePausesDuring(
      async () => void ([commandMs = NaN] = await timeCommand(lab, spawn, command)),
    );
    return { commandMs, gapMs: pauses.longestMs };
  };
  const migrated = await DowntimeFixture.start(lab, program, MEMORY);
  const baseline = await DowntimeFixture.start(lab, program, MEMORY);
  const pairs: Pair[] = [];
  for (let round = 0; round < MIGRATION_COUNT; round++)
    pairs.push({
      krg: await timeMigration(migrated, ['migrate', String(migrated.pid), round % 2 === 0 ? 'n2' : 'n1']),
      plain: await timeMigration(baseline, ['bash', '-c', dumpAndRestoreScript(criu, [baseline.pid])]),
    });
  await migrated.kill();
  await baseline.kill();
  return pairs;
}

function row(template: Row, pairs: readonly Pair[], metric: keyof MigrationTimes): Row {
  return {
    ...template,
    value: spreadOf(pairs.map(({ krg }) => krg[metric])),
    peers: [{ name: 'plain CRIU', value: spreadOf(pairs.map(({ plain }) => plain[metric])) }],
  };
}

/** Alternates between migrations and plain CRIU, first on idle nodes and then on busy nodes. */
export async function benchSmall(): Promise<void> {
  const runConditions = describeConditions();
  const rows = await BenchLab.with(['--balance', 'off'], async (lab) => {
    const idle = await measure(lab);
    const loop = "setsid -f sh -c 'while :; do :; done' </dev/null >/dev/null 2>&1\n";
    for (const node of ['n1', 'n2']) await lab.shell(node, loop.repeat(LOOPS_PER_NODE));
    const busy = await measure(lab);
    return [row(COMMAND, idle, 'commandMs'), row(DOWNTIME, idle, 'gapMs'), row(BUSY_DOWNTIME, busy, 'gapMs')];
  });
  publish(
    'small',
    `${runConditions}\n\n${MEMORY.sizeMib} MiB, migrating alternately to n2 and back. Busy case: ${LOOPS_PER_NODE} loops on each node's single CPU.`,
    rows,
  );
}
