// Benchmark: migration downtime as a function of memory size, as observed by the migrated program. The
// baselines are plain CRIU and podman.
import { formatNumber } from '../report/format';
import { downtimeReport, type DowntimeCase } from '../report/downtime-report';
import { DowntimeFixture, type MemoryProfile } from './downtime-fixture';
import { BenchLab } from './lab';
import { migrateAlternating, repeatUntil, sizeSkipReason, warmUpMemory } from './migrations';
import { criuCommandOf, dumpAndRestoreScript } from '../peers/plain-criu';
import { measurePodmanDowntime } from '../peers/podman';
import { describeConditions, publish, publishPicture } from '../report/results';
import { formatFailure } from '../report/rows';

const SIZES_MIB = [16, 256, 1024, 4096]; // the slowest size runs last
// Podman is skipped above this size, because it is slow and needs four times the memory size for archives and
// directories.
const MAX_PODMAN_MIB = 1024;

interface Tools {
  readonly lab: BenchLab;
  readonly program: string;
  readonly staticProgram: string;
  readonly criu: string;
}

async function measure(
  { lab, program, staticProgram, criu }: Tools,
  memory: MemoryProfile,
  endMs: number,
): Promise<DowntimeCase> {
  await warmUpMemory(lab, program, memory.sizeMib);
  const middleMs = performance.now() + (endMs - performance.now()) / 2;
  const migrated = await DowntimeFixture.start(lab, program, memory);
  const krg: DowntimeCase['krg'][number][] = [];
  await repeatUntil(middleMs, async (round) => {
    let trace: DowntimeCase['krg'][number]['trace'] | undefined;
    const pauses = await migrated.measurePausesDuring(
      async () => void (trace = await migrateAlternating(lab, migrated.pid, round)),
    );
    if (trace !== undefined) krg.push({ ...pauses, trace });
  });
  await migrated.kill();
  const baseline = await DowntimeFixture.start(lab, program, memory);
  const plain = await repeatUntil(endMs, () =>
    baseline.measurePausesDuring(
      async () => void (await lab.shell('n1', dumpAndRestoreScript(criu, [baseline.pid]))),
    ),
  );
  await baseline.kill();
  const podman =
    memory.sizeMib > MAX_PODMAN_MIB
      ? { why: `skipped above ${MAX_PODMAN_MIB} MiB` }
      : await measurePodmanDowntime(lab, staticProgram, criu, memory);
  return { sizeMib: memory.sizeMib, krg, plain, podman };
}

// Estimates the duration of one migration plus one round of plain CRIU. Both grow with memory size, so the
// estimate scales the times of the largest size measured so far.
function estimateRoundMs(cases: readonly DowntimeCase[], sizeMib: number): number {
  const previous = cases.at(-1);
  if (previous === undefined) return 0;
  return (
    ((Math.max(...previous.krg.map((item) => item.trace.totalMs)) +
      Math.max(...previous.plain.map((item) => item.longestMs))) *
      sizeMib) /
    previous.sizeMib
  );
}

/**
 * Runs the benchmark for each size that fits in free memory and in the time budget. KRG_BENCH_MIB sets the
 * largest size.
 */
export async function benchDowntime(budgetMs: number): Promise<void> {
  const runConditions = describeConditions();
  const limitMib = Number(process.env['KRG_BENCH_MIB'] ?? Infinity);
  const endMs = performance.now() + budgetMs;
  const cases: DowntimeCase[] = [];
  const skipped = new Map(
    SIZES_MIB.filter((size) => size > limitMib).map((size) => [
      size,
      `skipped: KRG_BENCH_MIB is ${limitMib}`,
    ]),
  );
  const sizes = SIZES_MIB.filter((size) => size <= limitMib);
  await BenchLab.with(['--balance', 'off'], async (lab) => {
    const tools = {
      lab,
      program: lab.compile('gap'),
      staticProgram: lab.compile('gap', '-static'),
      criu: await criuCommandOf(lab, 'n1'),
    };
    for (const [index, sizeMib] of sizes.entries()) {
      const remainingMs = endMs - performance.now();
      const expectedMs = estimateRoundMs(cases, sizeMib);
      const skipReason =
        remainingMs < expectedMs
          ? `one migration and its baseline would take ${formatNumber(expectedMs / 1000)} s, ${formatNumber(remainingMs / 1000)} s of the time budget remained`
          : sizeSkipReason(sizeMib);
      if (skipReason !== undefined) skipped.set(sizeMib, `not measured: ${skipReason}`);
      else {
        try {
          cases.push(
            await measure(tools, { sizeMib }, performance.now() + remainingMs / (sizes.length - index)),
          );
        } catch (error) {
          skipped.set(sizeMib, formatFailure(error)); // keep the results of the smaller sizes
        }
      }
    }
  });
  const { body, rows, plot, steps } = downtimeReport(cases, skipped);
  publishPicture('gap.svg', plot);
  publishPicture('steps.svg', steps);
  publish('gap', `${runConditions}\n\n${body}`, rows);
}
