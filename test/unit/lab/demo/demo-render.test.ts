// Tests the terminal output of the load-balancing demo, using made-up runs of its six busy loops.
import type { Batch } from '../../../../lab/demo/batch';
import {
  drawComparison,
  drawFrame,
  drawLine,
  drawOutcome,
  isCorrect,
  progressOf,
  type Outcome,
} from '../../../../lab/demo/render';

const batch: Batch = {
  loops: [1, 2, 3, 4, 5, 6].map((number) => ({
    number,
    pid: 65600 + number,
    visited: number % 2 === 0 ? ['n1', 'n2'] : ['n1'],
    migrations: number % 2 === 0 ? 1 : 0,
    cpuMs: 4000,
    status: number === 1 ? 0 : undefined,
  })),
  view: {
    nodes: [
      { name: 'n1', load: 3 },
      { name: 'n2', load: 12 },
    ],
    loops: [3, 5, 2, 4, 6].map((number) => ({
      pid: 65600 + number,
      node: number % 2 === 0 ? 'n2' : 'n1',
      migrations: 0,
      cpuMs: 4000,
    })),
  },
  elapsedMs: 12_345,
};

const outcome = (status: number, output: string): Outcome => ({
  rounds: 7,
  batch: { ...batch, loops: batch.loops.map((loop) => ({ ...loop, status })) },
  outputs: new Map(batch.loops.map(({ number }) => [number, number === 6 ? output : 'done 7\n'])),
});

test('measures progress by CPU time, and counts finished loops as complete', () => {
  expect(progressOf(batch, 8000)).toBeCloseTo((1 + 5 * 0.5) / 6);
  expect(progressOf({ ...batch, loops: [] }, 8000)).toBe(0);
  // A loop counts as finished only once the shell has reported its exit status.
  expect(progressOf(batch, 1000)).toBeLessThan(1);
});

test('draws a load bar and the PIDs for each node within 80 columns', () => {
  const frame = drawFrame('balancing on ', batch, 8000);
  expect(frame).toEqual([
    'balancing on    12.3 s  [#######################.................]  58 %',
    `  n1 |${'='.repeat(12)}${' '.repeat(16)}|  3.0  65603 65605`,
    `  n2 |${'='.repeat(28)}| 12.0  65602 65604 65606`,
  ]);
  expect(Math.max(...frame.map((line) => line.length))).toBeLessThan(80);
});

test('draws the progress, loads and PIDs as a single line', () => {
  expect(drawLine('balancing on ', batch, 8000)).toBe(
    'balancing on  12.3 s | 58 % | n1 3.0: 65603 65605 | n2 12.0: 65602 65604 65606',
  );
});

test('draws only the progress bar before the first poll', () => {
  expect(drawFrame('t', { loops: [], view: undefined, elapsedMs: 0 }, 8000)).toHaveLength(1);
});

test('accepts an outcome only if every status is 0 and every output is correct', () => {
  expect(isCorrect(outcome(0, 'done 7\n'))).toBe(true);
  expect(isCorrect(outcome(0, 'done 7\ndone 7\n'))).toBe(false);
  expect(isCorrect(outcome(1, 'done 7\n'))).toBe(false);
  expect(drawOutcome(outcome(0, 'done'))).toEqual(
    expect.arrayContaining([
      '65601  n1             0      0            done 7 (correct)',
      '65606  n1 > n2        1      0            WRONG: "done"',
    ]),
  );
});

test('reports the speedup, and warns when other programs distorted the comparison', () => {
  const busy = { ...batch, loops: batch.loops.map((loop) => ({ ...loop, cpuMs: 8000 })), elapsedMs: 48_000 };
  const on = { ...batch, elapsedMs: 26_000 };
  expect(drawComparison(busy, on)).toEqual([
    'all six done, balancing off: 48.0 s',
    'all six done, balancing on:  26.0 s',
    '1.85 times as fast',
  ]);
  expect(drawComparison({ ...busy, elapsedMs: 96_000 }, on).at(-1)).toBe(
    "(other programs used 50 % of n1's CPU in the first run, so the speedup is overstated)",
  );
});
