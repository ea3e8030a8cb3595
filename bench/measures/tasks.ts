// What tasks cost: asking ctx.due() in a loop, writing and reading states, and whether each Node.js there is
// reads what the others write.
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

/** The rows without their figures. */
export const tasksTargetRows: readonly Row[] = [dueTargetRow, ...taskMigrationTargetRows];

const states: Readonly<Record<string, () => unknown>> = {
  '200,000 small objects': () =>
    Array.from({ length: 200_000 }, (_, id) => ({ id, name: `n${id}`, liveConfig: true })),
  'a Map of 200,000': () => new Map(Array.from({ length: 200_000 }, (_, id) => [`n${id}`, id])),
  'a Float64Array of 64 MB': () => new Float64Array(8 * MB).fill(1.5),
  '1,000,000 numbers': () => Array.from({ length: MB }, (_, id) => id + 0.5),
};

const cpuMs = (): number => process.cpuUsage().user / 1000;

// Two loops that differ in the question alone, in turns; by CPU time, for nothing in them waits.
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

/** In MB/s: the state into bytes, their seal, and back with all that is checked before. */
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

/** Medians; loops and states in this process, versions in runners of their own, moves in a lab. */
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
