// Longest later stall: while the memory of a moved program follows, how long one touch of it takes at worst.
// Sequentially and at random.
import { formatSpread, spreadOf } from '../report/format';
import { DowntimeFixture } from './downtime-fixture';
import type { PauseSummary } from '../report/pauses';
import { BenchLab } from './lab';
import { migrateAlternating, repeatUntil, warmUpMemory } from './migrations';
import { describeConditions, publish } from '../report/results';
import type { Baseline, Row } from '../report/rows';

const SIZE_MIB = Math.min(1024, Number(process.env['KRG_BENCH_MIB'] ?? Infinity));
// 50 pages a millisecond, a fifth of a CPU at most: the holes are to be the memory's, not the scheduler's
const TOUCHED_MB_S = 200;
const MAX_STALL_MS = 15;
const MEMORY_STEP = 'memory'; // what migrate --trace calls the time in which memory follows
const ORDERS = ['sequential', 'random'] as const;

interface Stalls {
  readonly migrationPauses: PauseSummary[];
  /** How many of them had memory that followed the running program. */
  readonly postCopyCount: number;
  /** The longest hole of the same victim in as long a time without a move: what the machine itself costs. */
  readonly baselineMs: number[];
}

async function measure(
  lab: BenchLab,
  program: string,
  order: (typeof ORDERS)[number],
  endMs: number,
): Promise<Stalls> {
  const fixture = await DowntimeFixture.start(lab, program, {
    sizeMib: SIZE_MIB,
    dirtyMbS: TOUCHED_MB_S,
    order,
  });
  const baselineMs: number[] = [];
  let postCopyCount = 0;
  const migrationPauses = await repeatUntil(endMs, async (round) => {
    const startMs = performance.now();
    const pauses = await fixture.measurePausesDuring(async () => {
      const { mode, steps } = await migrateAlternating(lab, fixture.pid, round, 'postcopy');
      if (mode === 'postcopy' && steps.some((step) => step.name === MEMORY_STEP)) postCopyCount++;
    });
    const tookMs = performance.now() - startMs;
    baselineMs.push(
      (await fixture.measurePausesDuring(() => new Promise((resolve) => setTimeout(resolve, tookMs))))
        .longestMs,
    );
    return pauses;
  });
  await fixture.kill();
  return {
    migrationPauses,
    postCopyCount,
    baselineMs: baselineMs.map((ms) => (Number.isFinite(ms) ? ms : 0)),
  };
}

function targetRow(order: string): Row {
  return {
    what: `longest post-copy stall, ${SIZE_MIB} MiB touched ${order === 'random' ? 'at random' : 'sequentially'}`,
    unit: 'ms',
    target: { kind: 'at most', value: MAX_STALL_MS },
  };
}

/** The rows without their figures. */
export const stallTargetRows: readonly Row[] = ORDERS.map(targetRow);

// Where no memory followed, a program that is complete when it goes on has nothing to wait for: its later
// holes are no figure.
function row(order: string, { migrationPauses, postCopyCount, baselineMs }: Stalls): Row {
  const stalls = spreadOf(migrationPauses.map((pauses) => pauses.stallMs));
  const peers: Baseline[] = [
    { name: 'without migration', value: spreadOf(baselineMs) },
    {
      name: 'downtime of these migrations',
      value: spreadOf(migrationPauses.map((pauses) => pauses.longestMs)),
    },
  ];
  const measurement =
    postCopyCount === migrationPauses.length
      ? { value: stalls }
      : {
          why: `in ${postCopyCount} of ${migrationPauses.length} migrations the mode was post-copy; later pauses ${formatSpread(stalls)}`,
        };
  return { ...targetRow(order), ...measurement, peers };
}

/** Both orders; the longest hole that began after the gap and before the source had given the memory up. */
export async function benchStall(budgetMs: number): Promise<void> {
  const runConditions = describeConditions();
  const endMs = performance.now() + budgetMs;
  const rows = await BenchLab.with(['--balance', 'off'], async (lab) => {
    const program = lab.compile('gap');
    await warmUpMemory(lab, program, SIZE_MIB);
    const results: Row[] = [];
    for (const [index, order] of ORDERS.entries()) {
      const remainingMs = endMs - performance.now();
      results.push(
        row(
          order,
          await measure(lab, program, order, performance.now() + remainingMs / (ORDERS.length - index)),
        ),
      );
    }
    return results;
  });
  publish(
    'stall',
    [
      runConditions,
      `The fixture writes to ${TOUCHED_MB_S} MB of pages per second and reads the clock after each page. Pauses of 2 ms or less are ignored. ` +
        'A stall is a pause that starts after the downtime and before the source has released its memory.',
    ].join('\n\n'),
    rows,
  );
}
