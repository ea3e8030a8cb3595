// Benchmark of tasks (JavaScript programs that declare their state and migrate without CRIU). Measures the
// cost of calling ctx.due() in a loop, the speed of serializing and deserializing state, and the migration
// downtime. Also checks that checkpoints are portable between Node.js versions.
import { SharedControl } from '../../task/shared-control';
import {
  HEADER_BYTES,
  deriveKey,
  verifyCheckpoint,
  readState,
  signCheckpoint,
} from '../../task/signed-checkpoint';
import { StateFormat } from '../../task/state';
import { formatSpread, spreadOf, formatTable, type Spread } from '../report/format';
import { describeConditions, publish } from '../report/results';
import type { Row } from '../report/rows';
import { taskMigrationTargetRows, measureTaskMigrations } from './task-migrations';
import { versionsTable } from './task-versions';

const CALL_COUNT = 50_000_000;
const MIN_ROUNDS = 7;
const MB = 1e6;

const dueTargetRow: Row = {
  what: 'one call of ctx.due() in a task',
  unit: 'ns',
  target: { kind: 'below', value: 20 },
};

/** The result rows with their targets, before values are measured. */
export const tasksTargetRows: readonly Row[] = [dueTargetRow, ...taskMigrationTargetRows];

const states: Readonly<Record<string, () => unknown>> = {
  '200,000 small objects': () =>
    Array.from({ length: 200_000 }, (_, id) => ({ id, name: `n${id}`, live: true })),
  'a Map of 200,000': () => new Map(Array.from({ length: 200_000 }, (_, id) => [`n${id}`, id])),
  'a Float64Array of 64 MB': () => new Float64Array(8 * MB).fill(1.5),
  '1,000,000 numbers': () => Array.from({ length: MB }, (_, id) => id + 0.5),
};

const cpuMs = (): number => process.cpuUsage().user / 1000;

// Returns the nanoseconds per ctx.due() call, from two consecutive loops that differ only in that call. The
// loops never block, so they are timed by CPU time.
function measureDueCallNs(): number {
  const shared = new SharedControl();
  const context = { due: shared.due };
  const loop = (callsDue: boolean): number => {
    const start = cpuMs();
    let sum = 0;
    for (let i = 0; i < CALL_COUNT; i++) {
      sum = (sum + i) | 0;
      if (callsDue && context.due())
        throw new Error('ctx.due() returned true although no checkpoint was requested');
    }
    return sum === 0.5 ? 0 : cpuMs() - start;
  };
  const without = loop(false);
  return Math.max(0, ((loop(true) - without) * MB) / CALL_COUNT);
}

interface Speeds {
  readonly bytes: number;
  readonly writes: Spread;
  readonly seals: Spread;
  readonly reads: Spread;
}

/**
 * Measures three speeds in MB/s: serializing the state, signing the checkpoint, and verifying plus
 * deserializing the checkpoint.
 */
function measureSpeeds(state: unknown, budgetMs: number): Speeds {
  const format = new StateFormat();
  const key = deriveKey(Buffer.alloc(32), 'bench');
  const found: Array<readonly [write: number, seal: number, read: number]> = [];
  let bytes = 0;
  for (const endMs = performance.now() + budgetMs; found.length < MIN_ROUNDS || performance.now() < endMs;) {
    const times = [performance.now()];
    const image = format.write(state, HEADER_BYTES);
    times.push(performance.now());
    signCheckpoint(image, { key, bundleHash: '', generation: 0 });
    times.push(performance.now());
    const opened = verifyCheckpoint(image, { key });
    if (!opened.ok || !readState(opened.value, format).ok)
      throw new Error('cannot read back the task checkpoint');
    times.push(performance.now());
    bytes = image.length;
    const [a = 0, b = 0, c = 0, d = 0] = times;
    found.push([b - a, c - b, d - c]);
  }
  const speed = (part: 0 | 1 | 2): Spread => spreadOf(found.map((times) => bytes / times[part] / 1000));
  return { bytes, writes: speed(0), seals: speed(1), reads: speed(2) };
}

/**
 * Runs the benchmark. The ctx.due() loops and the serialization run in this process, the version check in
 * separate task runner processes, and the migrations in a lab.
 */
export async function benchTasks(budgetMs: number): Promise<void> {
  const runConditions = describeConditions();
  const dueCallNs = spreadOf(Array.from({ length: MIN_ROUNDS }, measureDueCallNs));
  const rows = Object.entries(states).map(([name, make]) => {
    const { bytes, writes, seals, reads } = measureSpeeds(make(), budgetMs / 6 / Object.keys(states).length);
    return [name, (bytes / MB).toFixed(1), formatSpread(writes), formatSpread(seals), formatSpread(reads)];
  });
  const speeds = formatTable(
    ['state', 'MB', 'written, MB/s', 'signed, MB/s', 'verified and read, MB/s'],
    rows,
  );
  const versions = await versionsTable();
  const migrations = await measureTaskMigrations((budgetMs * 2) / 3);
  publish('tasks', [runConditions, migrations.text, speeds, versions].join('\n\n'), [
    { ...dueTargetRow, value: dueCallNs },
    ...migrations.rows,
  ]);
}
