// Part of the `tasks` benchmark: the migration downtime of a task (a JavaScript program that declares its
// state and migrates without CRIU), as observed by the task. The baseline is an ordinary Node.js process with
// the same state, migrated with CRIU.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatSpread, spreadOf, formatTable } from '../report/format';
import { BenchLab, pollUntil, fixturePath } from './lab';
import { repeatUntil } from './migrations';
import { formatFailure, type Row } from '../report/rows';

const START_TIMEOUT_MS = 60_000;
const MB = 1e6;

interface Case {
  readonly what: string;
  readonly bytes: number;
  /** The part of the state that the program keeps modifying. */
  readonly dirtyBytes: number;
  readonly targetMs: number;
}

const cases: readonly Case[] = [
  { what: 'task downtime, 1 MB', bytes: MB, dirtyBytes: MB, targetMs: 30 },
  { what: 'task downtime, 100 MB with 1 MB modified', bytes: 100 * MB, dirtyBytes: MB, targetMs: 250 },
  { what: 'task downtime, 100 MB fully modified', bytes: 100 * MB, dirtyBytes: 100 * MB, targetMs: 250 },
];

const targetRow = ({ what, targetMs }: Case): Row => ({
  what,
  unit: 'ms',
  target: { kind: 'at most', value: targetMs },
});

/** The result rows with their targets, before values are measured. */
export const taskMigrationTargetRows: readonly Row[] = cases.map(targetRow);

interface Downtimes {
  /** The downtime of each migration. */
  readonly downtimesMs: readonly number[];
  /**
   * For each migration, the longest earlier pause in which the task's state was captured for pre-copy; 0 if
   * there was no such pause.
   */
  readonly preCopyPausesMs: readonly number[];
}

/**
 * Starts `command` and migrates the process back and forth, starting no further round after `untilMs`. The
 * command receives three more arguments: the path of its pause log, the state size and the modified size. In
 * that log, `hop` (a task) and `hole` (an ordinary program) mark downtime, and `pause` marks a pause after
 * which a task resumed on the same node.
 */
async function measureMigrations(
  lab: BenchLab,
  command: readonly string[],
  { bytes, dirtyBytes }: Case,
  untilMs: number,
): Promise<Downtimes> {
  const pauseLog = join(lab.directory, `notes-${performance.now()}`);
  const run = lab.spawn('n1', [
    'sh',
    '-c',
    'echo $$ >"$1.pid"; shift; exec "$@"',
    'sh',
    pauseLog,
    ...command,
    pauseLog,
    String(bytes),
    String(dirtyBytes),
  ]);
  const read = (): string[] =>
    existsSync(pauseLog) ? readFileSync(pauseLog, 'utf8').trimEnd().split('\n') : [];
  await pollUntil(() => read()[0], START_TIMEOUT_MS);
  const pid = readFileSync(`${pauseLog}.pid`, 'utf8').trim();
  const observed = await repeatUntil(untilMs, async (round) => {
    const { length } = read();
    await lab.exec('n1', ['migrate', pid, round % 2 === 0 ? 'n2' : 'n1']);
    const found = await pollUntil(() => {
      const since = read().slice(length);
      return since.some((line) => /^(hop|hole)/.test(line)) ? since : undefined;
    });
    const longest = (kinds: RegExp): number =>
      Math.max(0, ...found.filter((line) => kinds.test(line)).map((line) => Number(line.split(' ')[1])));
    return { downtimeMs: longest(/^(hop|hole)/), pause: longest(/^pause/) };
  });
  await lab.shell('n1', `kill -9 ${pid}; while [ -e /proc/${pid} ]; do sleep 0.1; done`);
  run.stdin?.end();
  return {
    downtimesMs: observed.map(({ downtimeMs }) => downtimeMs),
    preCopyPausesMs: observed.map(({ pause }) => pause),
  };
}

/**
 * Measures all cases, which share the soft budget `budgetMs`. Returns the result rows and a Markdown table.
 */
export async function measureTaskMigrations(
  budgetMs: number,
): Promise<{ readonly rows: Row[]; readonly text: string }> {
  const endMs = performance.now() + budgetMs;
  const rows: Row[] = [];
  const lines: string[][] = [];
  await BenchLab.with(['--balance', 'off'], async (lab) => {
    for (const [index, testCase] of cases.entries()) {
      const partMs = (endMs - performance.now()) / (cases.length - index) / 2;
      try {
        const task = await measureMigrations(
          lab,
          ['krgrun', '--task', fixturePath('hop.mjs')],
          testCase,
          performance.now() + partMs,
        );
        const plain = await measureMigrations(
          lab,
          ['krgrun', '--home', process.execPath, fixturePath('stay.mjs')],
          testCase,
          performance.now() + partMs,
        );
        const [downtimesMs, criuDowntimes] = [spreadOf(task.downtimesMs), spreadOf(plain.downtimesMs)];
        rows.push({
          ...targetRow(testCase),
          value: downtimesMs,
          peers: [{ name: 'ordinary program with CRIU', value: criuDowntimes }],
        });
        lines.push([
          testCase.what,
          formatSpread(downtimesMs, true),
          formatSpread(spreadOf(task.preCopyPausesMs)),
          formatSpread(criuDowntimes, true),
        ]);
      } catch (error) {
        rows.push({ ...targetRow(testCase), why: formatFailure(error) }); // continue with the other cases
      }
    }
  });
  return {
    rows,
    text: formatTable(
      ['state', 'downtime as a task, ms', 'longest pre-copy pause, ms', 'downtime with CRIU, ms'],
      lines,
    ),
  };
}
