// Benchmark: the longest stall during post-copy. In post-copy, a migrated process resumes before its memory
// has arrived, and stalls whenever it touches a missing page. Measured for sequential and for random access.
import { formatSpread, spreadOf } from '../report/format';
import { DowntimeFixture } from './downtime-fixture';
import type { PauseSummary } from '../report/pauses';
import { BenchLab } from './lab';
import { migrateAlternating, repeatUntil, warmUpMemory } from './migrations';
import { describeConditions, publish } from '../report/results';
import type { Baseline, Row } from '../report/rows';

const SIZE_MIB = Math.min(1024, Number(process.env['KRG_BENCH_MIB'] ?? Infinity));
// The rate at which the fixture (the migrated program) writes to its memory: about 50 pages per millisecond,
// which takes at most a fifth of a CPU. The rate is low so that pauses come from missing pages and not from
// competition for the CPU.
const TOUCHED_MB_S = 200;
const MAX_STALL_MS = 15;
const MEMORY_STEP = 'memory'; // name of the post-copy step in `migrate --trace`
const ORDERS = ['sequential', 'random'] as const;

interface Stalls {
  readonly migrationPauses: PauseSummary[];
  /** The number of migrations that actually used post-copy. */
  readonly postCopyCount: number;
  /**
   * The fixture's longest pause in an equally long period without a migration. This is the machine's
   * background noise.
   */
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

/** The result rows with their targets, before values are measured. */
export const stallTargetRows: readonly Row[] = ORDERS.map(targetRow);

// Reports a value only if every migration used post-copy. A process that resumes with all of its memory has
// no page to wait for, so its later pauses are not stalls.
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

/**
 * Measures both access orders. The result is the longest pause that began after the downtime and before the
 * source had released the memory.
 */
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
