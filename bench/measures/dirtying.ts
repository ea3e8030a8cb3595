// Benchmark: the migration downtime of a program that continuously dirties its memory, relative to the
// downtime of the same program when idle.
import { formatSpread, spreadOf } from '../report/format';
import { DowntimeFixture } from './downtime-fixture';
import { BenchLab } from './lab';
import { migrateAlternating, repeatUntil, warmUpMemory } from './migrations';
import { describeConditions, publish } from '../report/results';
import { ratios, type Row } from '../report/rows';

const SIZE_MIB = 256;
const DIRTY_MB_S = 200;

/** The result row with its target, before the value is measured. */
export const dirtyingTargetRow: Row = {
  what: `downtime while writing ${DIRTY_MB_S} MB/s, relative to idle, ${SIZE_MIB} MiB`,
  unit: '',
  target: { kind: 'below', value: 2 },
};

/**
 * Migrates an idle fixture and a writing fixture in each round, and reports the ratio of the two downtimes.
 */
export async function benchDirtying(budgetMs: number): Promise<void> {
  const runConditions = describeConditions();
  const endMs = performance.now() + budgetMs;
  const pairs = await BenchLab.with(['--balance', 'off'], async (lab) => {
    const program = lab.compile('gap');
    await warmUpMemory(lab, program, SIZE_MIB);
    const fixtures = [
      await DowntimeFixture.start(lab, program, { sizeMib: SIZE_MIB }),
      await DowntimeFixture.start(lab, program, { sizeMib: SIZE_MIB, dirtyMbS: DIRTY_MB_S }),
    ];
    return repeatUntil(endMs, async (round) => {
      const downtimes: number[] = [];
      for (const fixture of fixtures)
        downtimes.push(
          (
            await fixture.measurePausesDuring(
              async () => void (await migrateAlternating(lab, fixture.pid, round)),
            )
          ).longestMs,
        );
      return downtimes;
    });
  });
  const [idle, writing] = [0, 1].map((index) => pairs.map((pair) => pair[index] ?? NaN));
  const row: Row = { ...dirtyingTargetRow, value: spreadOf(ratios(writing ?? [], idle ?? [])) };
  publish(
    'dirtying',
    `${runConditions}\n\nDowntime for ${SIZE_MIB} MiB, ms: idle ${formatSpread(spreadOf(idle ?? []), true)}, writing ${DIRTY_MB_S} MB/s ${formatSpread(spreadOf(writing ?? []), true)}. The summary row gives the ratio for each pair of runs.`,
    [row],
  );
}
