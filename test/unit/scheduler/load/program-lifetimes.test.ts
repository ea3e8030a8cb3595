// Which programs are worth a birth elsewhere, by how long those of their name have computed.
import {
  isLauncher,
  ProgramLifetimes,
  distributesChildren,
} from '../../../../scheduler/load/program-lifetimes';

const withHistory = (runs: ReadonlyArray<readonly [string, number]>, costMs = 60): ProgramLifetimes => {
  const names = new ProgramLifetimes();
  names.recordLaunch(costMs);
  for (const [name, workMs] of runs) names.recordExit(name, workMs);
  return names;
};

test('a name nobody has heard of stays, one that computes longer than a birth costs goes, one that does not stays', () => {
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

test('one that runs and has computed long enough makes its name long before it ends', () => {
  const names = withHistory([['sed', 0]]);
  expect([
    names.classify('simulate', 60, 0),
    names.classify('simulate', 70, 0),
    names.classify('sed', 70, 0),
  ]).toEqual(['unknown', 'long', 'long']);
});

test('the mean follows what a name does lately', () => {
  const names = withHistory([['test', 1000]]);
  for (let run = 0; run < 12; run++) names.recordExit('test', 0);
  expect(names.classify('test', 0, 0)).toBe('brief');
  names.recordExit('test', 1000);
  expect(names.classify('test', 0, 0)).toBe('long');
});

test('a cheaper birth counts at once, a dearer one hardly: it was the machine that was busy', () => {
  const names = new ProgramLifetimes();
  expect(names.costMs).toBe(100);
  names.recordLaunch(40);
  expect(names.costMs).toBe(40);
  names.recordLaunch(200);
  expect(names.costMs).toBe(50);
});

test('births that were dear while the machine was busy are not held against programs for good', () => {
  const names = withHistory([['busy', 400]], 100);
  for (let launch = 0; launch < 20; launch++) names.recordLaunch(1000);
  expect(names.classify('busy', 0, 0)).toBe('brief');
  for (let run = 0; run < 100; run++) names.recordExit('busy', 400);
  expect(names.classify('busy', 0, 0)).toBe('long');
});

test('what could not be born elsewhere is left alone for ten seconds', () => {
  const names = withHistory([['gcc', 140]]);
  names.recordRefusal('gcc', 1_000);
  expect([names.classify('gcc', 0, 10_999), names.classify('gcc', 0, 11_000)]).toEqual(['unfit', 'long']);
});

test('who starts others, sits before a person, is part of a compiler or krg itself stays whatever it computes', () => {
  const excluded = [
    'make',
    'xargs',
    'vim',
    'sudo',
    'apt-get',
    'bash:',
    'sh',
    'cc1',
    'x86_64-linux-gnu-as',
    'x86_64-linux-gnu-ld.bfd',
    'krgrun',
    'krg-deputy',
    'node:krgps',
    'node:migrate',
  ];
  const names = withHistory(excluded.map((name) => [name, 10_000]));
  expect(excluded.filter((name) => names.classify(name, 10_000, 0) !== 'never')).toEqual([]);
  const eligible = [
    'x86_64-linux-gnu-gcc-12',
    'bash:configure',
    'krgsim',
    'node:build.js',
    'gas',
    'makeinfo',
  ];
  expect(eligible.filter((name) => withHistory([[name, 10_000]]).classify(name, 0, 0) !== 'long')).toEqual(
    [],
  );
});

test('it remembers two thousand names, and forgets the one that nobody has used for longest', () => {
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

test('a unit spreads when it starts others or has several that run; a driver that waits for its one child does not', () => {
  expect(distributesChildren(['make', 'gcc', 'cc1'], 1)).toBe(true);
  expect(distributesChildren(['bash', 'simulate', 'simulate'], 2)).toBe(true);
  expect(distributesChildren(['gcc', 'cc1'], 1)).toBe(false);
  expect(distributesChildren(['make'], 1)).toBe(false);
  expect([isLauncher('make'), isLauncher('gcc')]).toEqual([true, false]);
});

test('compilers have ended before anybody could want them back, simulations and strangers may not', () => {
  const names = new ProgramLifetimes();
  names.recordExit('gcc', 4_000);
  names.recordExit('simulate', 7_200_000);
  expect(['gcc', 'simulate', 'stranger'].map((name) => names.isShortLived(name))).toEqual([
    true,
    false,
    false,
  ]);
});
