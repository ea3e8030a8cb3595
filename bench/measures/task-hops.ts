// For how long a task stands still when it moves, as it sees it itself; beside it a plain program with the
// same state, which the CRIU engine moves.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { shown, spreadOf, table } from '../report/figures';
import { BenchLab, until, victimPath } from './lab';
import { repeat } from './moves';
import { failure, type Row } from '../report/rows';

const BEGIN_LIMIT_MS = 60_000;
const MB = 1e6;

interface Case {
  readonly what: string;
  readonly bytes: number;
  /** Of these it keeps writing to so many. */
  readonly written: number;
  readonly targetMs: number;
}

const cases: readonly Case[] = [
  { what: 'a task of 1 MB stands still', bytes: MB, written: MB, targetMs: 30 },
  { what: 'one of 100 MB, 1 MB of it written to', bytes: 100 * MB, written: MB, targetMs: 250 },
  { what: 'one of 100 MB, all of it written to', bytes: 100 * MB, written: 100 * MB, targetMs: 250 },
];

const aim = ({ what, targetMs }: Case): Row => ({
  what,
  unit: 'ms',
  target: { kind: 'at most', value: targetMs },
});

/** The rows without their figures. */
export const hopAims: readonly Row[] = cases.map(aim);

interface Seen {
  /** ms of each move. */
  readonly hops: readonly number[];
  /** The longest that the task stood still before it, for a state that was sent ahead; 0: there was none. */
  readonly pauses: readonly number[];
}

/**
 * Moves one program there and back until the time is over. `command` gets the file of its notes, and both its
 * sizes.
 */
async function moved(
  lab: BenchLab,
  command: readonly string[],
  { bytes, written }: Case,
  untilMs: number,
): Promise<Seen> {
  const notes = join(lab.directory, `notes-${performance.now()}`);
  const run = lab.spawn('n1', [
    'sh',
    '-c',
    'echo $$ >"$1.pid"; shift; exec "$@"',
    'sh',
    notes,
    ...command,
    notes,
    String(bytes),
    String(written),
  ]);
  const read = (): string[] => (existsSync(notes) ? readFileSync(notes, 'utf8').trimEnd().split('\n') : []);
  await until(() => read()[0], BEGIN_LIMIT_MS);
  const pid = readFileSync(`${notes}.pid`, 'utf8').trim();
  const seen = await repeat(untilMs, async (round) => {
    const { length } = read();
    await lab.exec('n1', ['migrate', pid, round % 2 === 0 ? 'n2' : 'n1']);
    const found = await until(() => {
      const since = read().slice(length);
      return since.some((line) => /^(hop|hole)/.test(line)) ? since : undefined;
    });
    const longest = (kinds: RegExp): number =>
      Math.max(0, ...found.filter((line) => kinds.test(line)).map((line) => Number(line.split(' ')[1])));
    return { hop: longest(/^(hop|hole)/), pause: longest(/^pause/) };
  });
  await lab.shell('n1', `kill -9 ${pid}; while [ -e /proc/${pid} ]; do sleep 0.1; done`);
  run.stdin?.end();
  return { hops: seen.map(({ hop }) => hop), pauses: seen.map(({ pause }) => pause) };
}

/** Rows and a table of all cases, within a budget. */
export async function taskHops(budgetMs: number): Promise<{ readonly rows: Row[]; readonly text: string }> {
  const endMs = performance.now() + budgetMs;
  const rows: Row[] = [];
  const lines: string[][] = [];
  await BenchLab.with(['--balance', 'off'], async (lab) => {
    for (const [index, one] of cases.entries()) {
      const partMs = (endMs - performance.now()) / (cases.length - index) / 2;
      try {
        const task = await moved(
          lab,
          ['krgrun', '--task', victimPath('hop.mjs')],
          one,
          performance.now() + partMs,
        );
        const plain = await moved(
          lab,
          ['krgrun', '--home', process.execPath, victimPath('stay.mjs')],
          one,
          performance.now() + partMs,
        );
        const [hops, holes] = [spreadOf(task.hops), spreadOf(plain.hops)];
        rows.push({
          ...aim(one),
          value: hops,
          peers: [{ name: 'the same in a plain program, by CRIU', value: holes }],
        });
        lines.push([one.what, shown(hops, true), shown(spreadOf(task.pauses)), shown(holes, true)]);
      } catch (error) {
        rows.push({ ...aim(one), why: failure(error) }); // the others are not lost by it
      }
    }
  });
  return {
    rows,
    text: table(
      ['state', 'moved as a task, ms', 'stood still before, ms', 'a plain program, moved by CRIU, ms'],
      lines,
    ),
  };
}
