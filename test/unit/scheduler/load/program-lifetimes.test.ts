// Tests the per-name CPU time statistics that predict whether a program runs long enough to be worth
// launching on another node.
import {
  movableCpuMs,
  ProgramLifetimes,
  distributesChildren,
} from '../../../../scheduler/load/program-lifetimes';

const withHistory = (runs: ReadonlyArray<readonly [string, number]>, costMs = 60): ProgramLifetimes => {
  const names = new ProgramLifetimes(['make', 'env']);
  names.recordLaunch(costMs);
  for (const [name, workMs] of runs) names.recordExit(name, workMs);
  return names;
};

test('classifies a name as unknown, or as long or brief relative to the launch cost', () => {
  const names = withHistory([
    ['gcc', 140],
    ['sed', 0],
    ['edge', 60],
  ]);
  expect(['cobol', 'gcc', 'sed', 'edge'].map((name) => names.classify(name, 0, 0))).toEqual([
    'unknown',
    'long',
    'brief',
    'brief',
  ]);
});

test('classifies a name as long once a running instance exceeds the launch cost', () => {
  const names = withHistory([['sed', 0]]);
  expect([
    names.classify('simulate', 60, 0),
    names.classify('simulate', 70, 0),
    names.classify('sed', 70, 0),
  ]).toEqual(['unknown', 'long', 'long']);
});

test('weights recent runs most in the mean CPU time', () => {
  const names = withHistory([['test', 1000]]);
  for (let run = 0; run < 12; run++) names.recordExit('test', 0);
  expect(names.classify('test', 0, 0)).toBe('brief');
  names.recordExit('test', 1000);
  expect(names.classify('test', 0, 0)).toBe('long');
});

test('lowers the launch cost immediately but raises it slowly, because a slow launch suggests a busy machine', () => {
  const names = new ProgramLifetimes();
  expect(names.costMs).toBe(100);
  names.recordLaunch(40);
  expect(names.costMs).toBe(40);
  names.recordLaunch(200);
  expect(names.costMs).toBe(50);
});

test('lets a launch cost measured on a busy machine decay', () => {
  const names = withHistory([['busy', 400]], 100);
  for (let launch = 0; launch < 20; launch++) names.recordLaunch(1000);
  expect(names.classify('busy', 0, 0)).toBe('brief');
  for (let run = 0; run < 100; run++) names.recordExit('busy', 400);
  expect(names.classify('busy', 0, 0)).toBe('long');
});

test('keeps a program local for ten seconds after a refused remote launch', () => {
  const names = withHistory([['gcc', 140]]);
  names.recordRefusal('gcc', 1_000);
  expect([names.classify('gcc', 0, 10_999), names.classify('gcc', 0, 11_000)]).toEqual(['unfit', 'long']);
});

test('keeps the configured programs, interpreters without a script and tools like krgrun local', () => {
  const excluded = ['make', 'env:gcc', 'bash:', 'krgrun', 'krg-deputy', 'node:krgps', 'node:migrate'];
  const names = withHistory(excluded.map((name) => [name, 10_000]));
  expect(excluded.filter((name) => names.classify(name, 10_000, 0) !== 'never')).toEqual([]);
  const eligible = [
    'x86_64-linux-gnu-gcc-12',
    'bash:configure',
    'krgsim',
    'node:build.js',
    'cc1',
    'makeinfo',
  ];
  expect(eligible.filter((name) => withHistory([[name, 10_000]]).classify(name, 0, 0) !== 'long')).toEqual(
    [],
  );
});

test('remembers 2000 names and evicts the least recently used name', () => {
  const names = withHistory([
    ['first', 500],
    ['second', 500],
  ]);
  for (let count = 0; count < 1_998; count++) names.recordExit(`name${count}`, 500);
  names.recordExit('first', 500);
  names.recordExit('another', 500);
  expect([
    names.classify('first', 0, 0),
    names.classify('second', 0, 0),
    names.classify('another', 0, 0),
  ]).toEqual(['long', 'unknown', 'long']);
});

test('considers a tree to distribute its children only if it has a launcher or several running processes', () => {
  expect(distributesChildren(['make', 'gcc', 'cc1'], 1, ['make'])).toBe(true);
  expect(distributesChildren(['bash', 'simulate', 'simulate'], 2, ['make'])).toBe(true);
  expect(distributesChildren(['gcc', 'cc1'], 1, ['make'])).toBe(false);
  expect(distributesChildren(['make'], 1, ['make'])).toBe(false);
});

test('considers a compiler short-lived, but not a simulation or an unknown program', () => {
  const names = new ProgramLifetimes();
  names.recordExit('gcc', 4_000);
  names.recordExit('simulate', 7_200_000);
  expect(['gcc', 'simulate', 'unknown'].map((name) => names.isShortLived(name))).toEqual([
    true,
    false,
    false,
  ]);
});

test.each([
  ['a computation', { cpuMs: 900, childrenCpuMs: 10, runQueueMs: 0, ageMs: 1000 }, 900],
  ['a computation on a busy node', { cpuMs: 900, childrenCpuMs: 0, runQueueMs: 9000, ageMs: 10_000 }, 900],
  ['a launcher', { cpuMs: 900, childrenCpuMs: 5000, runQueueMs: 0, ageMs: 1000 }, 0],
  ['an editor', { cpuMs: 900, childrenCpuMs: 0, runQueueMs: 100, ageMs: 60_000 }, 0],
])('computes the CPU time that a remote launch of %s would move', (_label, times, expectedMs) => {
  expect(movableCpuMs(times)).toBe(expectedMs);
});

test('estimates the CPU time from a running program only until a program has exited', () => {
  const names = withHistory([['cc1', 150]]);
  expect([names.estimate('cc1', 3000), names.estimate('sim', 3000), names.estimate('sim')]).toEqual([
    { cpuMs: 150, roundTrips: 500 },
    { cpuMs: 3000, roundTrips: 500 },
    undefined,
  ]);
});

test('learns the round trips from remote runs, and lets a high count decay during local runs', () => {
  const names = withHistory([['cc1', 150]]);
  names.recordRoundTrips('cc1', 40);
  names.recordRoundTrips('cc1', 80);
  names.recordExit('cc1', 150);
  expect(names.estimate('cc1')?.roundTrips).toBe(50);
  names.recordRoundTrips('cc1', 40_000);
  for (let run = 0; run < 400; run++) names.recordExit('cc1', 150);
  expect(names.estimate('cc1')?.roundTrips).toBeLessThan(600);
});
