// Tests which processes are eligible for automatic migration, and the order in which the scheduler tries
// them.
import {
  chooseCandidates,
  ineligibleReason,
  type CandidateInput,
} from '../../../../scheduler/policies/candidates';
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';
import { aNode, aProcess } from '../fixtures';
import type { ProcessSample } from '../../../../scheduler/load/samples';

const NOW = 100_000;
const input = (
  processes: readonly ProcessSample[],
  overrides: Partial<CandidateInput> = {},
): CandidateInput => ({
  node: aNode({ runnable: 4 }),
  processes,
  smoothedLoads: new Map(processes.map(({ pid, load }) => [pid, load])),
  processBackoffs: new Map(),
  leaving: new Set(),
  ...overrides,
});
const order = (processes: readonly ProcessSample[], overrides?: Partial<CandidateInput>): number[] =>
  chooseCandidates(input(processes, overrides), NOW, DEFAULT_POLICY).map(({ process }) => process.pid);

test('tries the second busiest process first, then the busiest, then the others', () => {
  const processes = [0.1, 0.4, 0.2, 0.3].map((load, index) => aProcess(index + 1, { load }));
  expect(order(processes)).toEqual([4, 2, 3, 1]);
  expect(chooseCandidates(input(processes), NOW, DEFAULT_POLICY).map(({ rank }) => rank)).toEqual([
    2, 1, 3, 4,
  ]);
});

test('handles a single process and an empty list', () => {
  expect(order([aProcess(7)])).toEqual([7]);
  expect(order([])).toEqual([]);
});

test('breaks ties by earlier arrival and then by lower PID, regardless of input order', () => {
  const processes = [
    aProcess(3, { arrivedAtMs: 5 }),
    aProcess(2, { arrivedAtMs: 9 }),
    aProcess(1, { arrivedAtMs: 9 }),
  ];
  expect(order(processes)).toEqual([1, 3, 2]);
  expect(order([...processes].reverse())).toEqual([1, 3, 2]);
});

test('returns at most eight candidates', () => {
  expect(order(Array.from({ length: 30 }, (_, index) => aProcess(index + 1)))).toHaveLength(8);
});

test.each<[string, Partial<ProcessSample>, string | undefined]>([
  ['a busy process', {}, undefined],
  [
    'a non-migratable process',
    { migratable: false, blockedReason: 'holds a device open' },
    'holds a device open',
  ],
  ['a non-migratable process without a reason', { migratable: false }, 'cannot migrate'],
  ['an idle shell', { load: 0.01 }, 'uses almost no CPU'],
  ['a process with a quarter of its fair share', { load: 0.0625 }, undefined],
  ['a process that migrated 9.9 s ago', { lastMigratedAtMs: NOW - 9_900 }, 'arrived less than 10 s ago'],
  ['a process that migrated 10 s ago', { lastMigratedAtMs: NOW - 10_000 }, undefined],
  ['a process younger than 1 s', { arrivedAtMs: NOW - 999 }, 'is younger than 1 s'],
  ['a process that is 1 s old', { arrivedAtMs: NOW - 1_000 }, undefined],
])('decides the eligibility of %s', (_, process, expected) => {
  const sample = aProcess(7, process);
  expect(ineligibleReason(sample, input([sample]), NOW, DEFAULT_POLICY)).toBe(expected);
});

test('skips a process during its backoff after a refusal', () => {
  const processBackoffs = new Map([
    [1, { failures: 1, untilMs: NOW + 1, refusedBy: 2 }],
    [2, { failures: 1, untilMs: NOW, refusedBy: 2 }],
  ]);
  expect(order([aProcess(1), aProcess(2), aProcess(3)], { processBackoffs })).toEqual([3, 2]);
});

test('gives a process with four busy threads a demand of four', () => {
  const [only] = chooseCandidates(input([aProcess(1, { load: 1 })]), NOW, DEFAULT_POLICY);
  expect(only?.demand).toBe(4);
});
