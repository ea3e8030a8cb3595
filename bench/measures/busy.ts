// Benchmark: the migration downtime of a CPU-bound Python program with a large heap (bench/fixtures/busy.py),
// compared with a plain CRIU dump and restore.
import { criuCommandOf, dumpAndRestoreScript } from '../peers/plain-criu';
import { formatSpread, spreadOf, formatTable } from '../report/format';
import type { PauseSummary } from '../report/pauses';
import { describeConditions, publish } from '../report/results';
import type { Row } from '../report/rows';
import { DowntimeFixture } from './downtime-fixture';
import { BenchLab, fixturePath } from './lab';
import { migrateAlternating, repeatUntil, sizeSkipReason, warmUpMemory } from './migrations';

const PROGRAM = `/usr/bin/python3 ${fixturePath('busy.py')}`;

const SIZES = [
  { sizeMib: 1024, maxMs: 80 },
  { sizeMib: 4096, maxMs: 130 },
] as const;

function targetRow({ sizeMib, maxMs }: (typeof SIZES)[number]): Row {
  return {
    what: `downtime of a busy program, ${sizeMib / 1024} GiB`,
    unit: 'ms',
    target: { kind: 'at most', value: maxMs },
  };
}

/** The result rows with their targets, before values are measured. */
export const busyTargetRows: readonly Row[] = SIZES.map(targetRow);

async function measure(
  lab: BenchLab,
  sizeMib: number,
  endMs: number,
): Promise<Record<'krg' | 'plain', PauseSummary[]>> {
  await warmUpMemory(lab, lab.compile('gap'), sizeMib);
  const migrated = await DowntimeFixture.start(lab, PROGRAM, { sizeMib });
  const krg = await repeatUntil(endMs, (round) =>
    migrated.measurePausesDuring(async () => void (await migrateAlternating(lab, migrated.pid, round))),
  );
  await migrated.kill();
  const baseline = await DowntimeFixture.start(lab, PROGRAM, { sizeMib });
  const script = dumpAndRestoreScript(await criuCommandOf(lab, 'n1'), [baseline.pid]);
  const plain = await repeatUntil(endMs, () =>
    baseline.measurePausesDuring(async () => void (await lab.shell('n1', script))),
  );
  await baseline.kill();
  return { krg, plain };
}

/** Runs the benchmark for each memory size that fits in the machine's free memory. */
export async function benchBusy(budgetMs: number): Promise<void> {
  const runConditions = describeConditions();
  const endMs = performance.now() + budgetMs;
  const rows: Row[] = [];
  const lines: string[][] = [];
  await BenchLab.with(['--balance', 'off'], async (lab) => {
    for (const size of SIZES) {
      const skipReason = sizeSkipReason(size.sizeMib);
      if (skipReason !== undefined) {
        rows.push({ ...targetRow(size), why: skipReason });
        continue;
      }
      const { krg, plain } = await measure(lab, size.sizeMib, endMs);
      const value = spreadOf(krg.map((pauses) => pauses.longestMs));
      const peer = { name: 'plain CRIU', value: spreadOf(plain.map((pauses) => pauses.longestMs)) };
      rows.push({ ...targetRow(size), value, peers: [peer] });
      lines.push([
        `${size.sizeMib} MiB`,
        formatSpread(value),
        formatSpread(spreadOf(krg.map((pauses) => pauses.secondLongestMs))),
      ]);
    }
  });
  publish(
    'busy',
    `${runConditions}\n\n${formatTable(['memory', 'longest pause, ms', 'second longest'], lines)}`,
    rows,
  );
}
