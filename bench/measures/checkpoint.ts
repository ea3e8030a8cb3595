// Benchmark: the downtime of a process during a checkpoint. The baseline is plain CRIU, which keeps the
// process frozen while writing all of its memory.
import { spreadOf } from '../report/format';
import { describeConditions, publish } from '../report/results';
import { ratios, type Row } from '../report/rows';
import { criuCommandOf, plainCheckpointScript } from '../peers/plain-criu';
import { DowntimeFixture } from './downtime-fixture';
import { BenchLab } from './lab';
import { repeatUntil, sizeSkipReason, warmUpMemory } from './migrations';

const SIZES_MIB = [1024, 4096];
const DIRTY_MB_S = 1;
const CHECKPOINT_DIR = '/run/krg-bench-saves';

function targetRowsFor(sizeMib: number): { readonly downtimeRow: Row; readonly ratioRow: Row } {
  const subject = `checkpoint downtime, ${sizeMib / 1024} GiB`;
  return {
    downtimeRow: {
      what: subject,
      unit: 'ms',
      ...(sizeMib === SIZES_MIB[0] ? { target: { kind: 'below', value: 80 } } : {}),
    },
    ratioRow: { what: `${subject}, relative to plain CRIU`, unit: '', target: { kind: 'below', value: 0.1 } },
  };
}

/** The result rows with their targets, before values are measured. */
export const checkpointTargetRows: readonly Row[] = SIZES_MIB.map(targetRowsFor).flatMap(
  ({ downtimeRow, ratioRow }) => [downtimeRow, ratioRow],
);

async function measure(lab: BenchLab, sizeMib: number, endMs: number): Promise<Row[]> {
  const program = lab.compile('gap');
  const criu = await criuCommandOf(lab, 'n1');
  await warmUpMemory(lab, program, sizeMib);
  const fixture = await DowntimeFixture.start(lab, program, {
    sizeMib,
    dirtyMbS: DIRTY_MB_S,
    order: 'random',
  });
  const checkpointScript = `mkdir -p ${CHECKPOINT_DIR} && checkpoint -q -d ${CHECKPOINT_DIR} ${fixture.pid} && rm -rf ${CHECKPOINT_DIR}`;
  const pairs = await repeatUntil(endMs, async () => {
    const checkpointed = await fixture.measurePausesDuring(
      async () => void (await lab.shell('n1', checkpointScript)),
    );
    const plain = await fixture.measurePausesDuring(
      async () => void (await lab.shell('n1', plainCheckpointScript(criu, fixture.pid))),
    );
    return [checkpointed.longestMs, plain.longestMs] as const;
  });
  await fixture.kill();
  const [checkpointed, plain] = [pairs.map(([ms]) => ms), pairs.map(([, ms]) => ms)];
  const { downtimeRow, ratioRow } = targetRowsFor(sizeMib);
  return [
    {
      ...downtimeRow,
      value: spreadOf(checkpointed),
      peers: [{ name: 'plain CRIU', value: spreadOf(plain) }],
    },
    { ...ratioRow, value: spreadOf(ratios(checkpointed, plain)) },
  ];
}

/**
 * Runs the benchmark for each size that fits in free memory, and divides the time budget among the sizes.
 * KRG_BENCH_MIB sets the largest size.
 */
export async function benchCheckpoint(budgetMs: number): Promise<void> {
  const runConditions = describeConditions();
  const endMs = performance.now() + budgetMs;
  const rows = await BenchLab.with(['--balance', 'off'], async (lab) => {
    const results: Row[] = [];
    for (const [index, sizeMib] of SIZES_MIB.entries()) {
      const why = sizeSkipReason(sizeMib);
      const remainingMs = (endMs - performance.now()) / (SIZES_MIB.length - index);
      const { downtimeRow, ratioRow } = targetRowsFor(sizeMib);
      if (why === undefined) results.push(...(await measure(lab, sizeMib, performance.now() + remainingMs)));
      else results.push({ ...downtimeRow, why }, { ...ratioRow, why });
    }
    return results;
  });
  publish(
    'saving',
    `${runConditions}\n\nThe fixture writes ${DIRTY_MB_S} MB/s at random addresses. Images are written to memory.`,
    rows,
  );
}
