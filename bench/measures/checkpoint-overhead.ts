// Benchmark: the fraction of its time that a program loses to periodic checkpoints. The fraction is the CPU
// time plus the downtime of one checkpoint, divided by the checkpoint interval that krg would choose.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { cgroup2Mount } from '../../lab/machine';
import { checkpointIntervalMs } from '../../agent/checkpoint/policy/checkpoint-interval';
import { spreadOf } from '../report/format';
import { describeConditions, publish } from '../report/results';
import type { Row } from '../report/rows';
import { DowntimeFixture } from './downtime-fixture';
import { BenchLab } from './lab';
import { repeatUntil, sizeSkipReason, warmUpMemory } from './migrations';

const SIZE_MIB = 1024;
const DIRTY_FRACTION_PER_MINUTE = 0.05;
const ESTIMATED_DOWNTIME_MS = 80;
// Length of one measurement period. To save time, the measured program dirties as much memory in two periods
// as a real program would in a whole checkpoint interval.
const PERIOD_MS = 30_000;
const CHECKPOINT_DIR = '/run/krg-bench-share';

const intervalMs = (downtimeMs: number): number => checkpointIntervalMs(downtimeMs, { upMs: 0, failures: 0 });
const changedMib = (DIRTY_FRACTION_PER_MINUTE * SIZE_MIB * intervalMs(ESTIMATED_DOWNTIME_MS)) / 60_000;

/** The result rows with their targets, before values are measured. */
export const checkpointOverheadTargetRows: readonly [Row, Row] = [
  { what: `CPU time per checkpoint, 1 GiB of which ${Math.round(changedMib)} MiB have changed`, unit: 's' },
  { what: 'run time lost to periodic checkpoints, %', unit: '', target: { kind: 'below', value: 1 } },
];

interface Cost {
  readonly cpuMs: number;
  readonly downtimeMs: number;
}

// Returns the total CPU time used so far by all processes on n1.
function nodeCpuMs(lab: BenchLab): number {
  const file = join(cgroup2Mount(), `krglab-${lab.name}`, 'n1', 'cpu.stat');
  return Number(/^usage_usec (\d+)$/m.exec(readFileSync(file, 'utf8'))?.[1] ?? NaN) / 1000;
}

/**
 * Measures one period without a checkpoint and one period with a checkpoint. Returns the difference in CPU
 * time, and the checkpoint's downtime.
 */
async function measureCheckpointCost(lab: BenchLab, fixture: DowntimeFixture): Promise<Cost> {
  const period = async (work: () => Promise<void>): Promise<Cost> => {
    const beforeMs = nodeCpuMs(lab);
    const periodEnded = pause(PERIOD_MS);
    const { longestMs } = await fixture.measurePausesDuring(work);
    await periodEnded;
    return { cpuMs: nodeCpuMs(lab) - beforeMs, downtimeMs: longestMs };
  };
  const baseline = await period(() => Promise.resolve());
  const withCheckpoint = await period(async () => {
    const pruneScript = `cd ${CHECKPOINT_DIR}/${fixture.pid}; ls -d v* | sort -V | head -n -1 | xargs rm -rf`;
    await lab.shell('n1', `checkpoint -q -d ${CHECKPOINT_DIR} ${fixture.pid}; ${pruneScript}`);
  });
  return { cpuMs: withCheckpoint.cpuMs - baseline.cpuMs, downtimeMs: withCheckpoint.downtimeMs };
}

/**
 * Runs the benchmark. Every measured checkpoint is incremental, like the periodic checkpoints of a
 * fault-tolerant job.
 */
export async function benchCheckpointOverhead(budgetMs: number): Promise<void> {
  const runConditions = describeConditions();
  const endMs = performance.now() + budgetMs;
  const why = sizeSkipReason(SIZE_MIB);
  if (why !== undefined)
    return publish(
      'share',
      runConditions,
      checkpointOverheadTargetRows.map((row) => ({ ...row, why })),
    );
  const costs = await BenchLab.with(['--balance', 'off'], async (lab) => {
    const program = lab.compile('gap');
    await warmUpMemory(lab, program, SIZE_MIB);
    const dirtyMbS = (changedMib * 1.048576) / ((2 * PERIOD_MS) / 1000);
    const fixture = await DowntimeFixture.start(lab, program, { sizeMib: SIZE_MIB, dirtyMbS });
    await lab.shell('n1', `mkdir -p ${CHECKPOINT_DIR} && checkpoint -q -d ${CHECKPOINT_DIR} ${fixture.pid}`);
    const observed = await repeatUntil(endMs, () => measureCheckpointCost(lab, fixture));
    await fixture.kill();
    return observed;
  });
  const [cpu, overheadRow] = checkpointOverheadTargetRows;
  const overheadPercents = costs.map(
    ({ cpuMs, downtimeMs }) => (100 * (cpuMs + downtimeMs)) / intervalMs(downtimeMs),
  );
  publish(
    'share',
    `${runConditions}\n\nkrg derives the checkpoint interval from the downtime of each checkpoint. CPU time is measured for the whole node, minus an equally long period without a checkpoint. Images are written to memory.`,
    [
      { ...cpu, value: spreadOf(costs.map(({ cpuMs }) => cpuMs / 1000)) },
      { ...overheadRow, value: spreadOf(overheadPercents) },
    ],
  );
}
