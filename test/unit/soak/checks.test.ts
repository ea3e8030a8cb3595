// Shows that each check of the soak test accepts a correct observation and reports a faulty one.
import {
  checkCopies,
  checkExit,
  checkJob,
  checkLeftovers,
  checkRecords,
  checkUsage,
  permittedHarm,
  record,
  type JobObservation,
  type Usage,
  type Violation,
} from '../../soak/checks';
import { parsePlan } from '../../soak/plan';

const kindsOf = (violations: readonly Violation[]): string[] => violations.map(({ kind }) => kind);

describe('records', () => {
  const lines = (...indexes: number[]): string =>
    indexes.map((index) => `${record('job', index, true)}\n`).join('');

  test.each([
    ['complete output', lines(0, 1, 2), { end: 3 }, []],
    ['a partial last line of a running job', lines(0, 1).slice(0, -3), {}, []],
    ['output that resumes at a checkpoint', lines(5, 6), { first: 5 }, []],
    ['a changed byte', `${lines(0).slice(0, -2)}x\n`, {}, ['wrong bytes']],
    ['zeros at the end', `${lines(0)}\0\0`, {}, ['wrong bytes']],
    ['a partial last line of a finished job', lines(0, 1).slice(0, -3), { end: 1 }, ['wrong bytes']],
    ['a gap', lines(0, 2), {}, ['lost record']],
    ['a missing end', lines(0, 1), { end: 3 }, ['lost record']],
    ['a missing confirmed record', lines(0), { confirmed: 2 }, ['lost record']],
    ['a repetition', lines(0, 1, 1), {}, ['duplicate record']],
    ['records after the end', lines(0, 1), { end: 1 }, ['duplicate record']],
  ])('%s', (_name, text, expected, kinds) => {
    expect(kindsOf(checkRecords('log', text, { tag: 'job', isLong: true, ...expected }))).toEqual(kinds);
  });
});

test('copies may run one after the other, but not in overlapping periods', () => {
  const first = { node: 'n2', firstMs: 0, lastMs: 10 };
  expect(checkCopies([first, { node: 'n3', firstMs: 11, lastMs: 20 }])).toEqual([]);
  expect(kindsOf(checkCopies([first, { node: 'n3', firstMs: 9, lastMs: 20 }]))).toEqual(['two copies']);
  expect(kindsOf(checkCopies([{ node: 'n3', firstMs: 4, lastMs: 3 }, first]))).toEqual(['two copies']);
});

describe('a job on n2', () => {
  const killed = { ending: 'status 137' };
  const reset = { messages: ['RESET end of stream'] };
  const stale = { ending: 'status 99', messages: ['STALE file'] };

  test.each<[string, Partial<JobObservation>, string[]]>([
    ['append@n2 ; wait 0', {}, []],
    ['append@n2 ; wait 0', killed, ['lost job']],
    ['append@n2 ; power n2 0', killed, []],
    ['append@n2 ; power n1 0', killed, []],
    ['append@n2 ; power n3 0', killed, ['lost job']],
    ['append+s@n2 ; power n2 0', killed, ['lost job']],
    ['append@n2 ; kill n2 shim 0', killed, []],
    ['append+s@n2 ; kill n2 shim 0', killed, ['lost job']],
    ['append@n2 ; kill n2 agent 0', killed, ['lost job']],
    ['append@n2 ; kill n1 homefs-home-worker 0', killed, ['lost job']],
    ['append@n2 ; partition n1 n2 70 both', killed, ['lost job']],
    ['append@n2 ; fill n2 run 5', killed, ['lost job']],
    ['append@n2 ; power n2 0', { hasProgressed: false }, ['hang']],
    ['append@n2 ; power n2 0', { ending: 'status 99', messages: ['WRONG size'] }, ['wrong bytes']],
    ['client@n2 ; kill n2 netproxy-remote 0', reset, []],
    ['client@n2 ; partition n1 n2 30 both', reset, ['connection reset']],
    ['client+s@n2 ; partition n1 n2 30 both', reset, []],
    ['client+s@n2 ; partition n1 n2 5 both', reset, ['connection reset']],
    ['rename+s@n2 ; power n1 0', stale, []],
    ['rename+s@n2 ; power n2 0', stale, ['wrong bytes']],
  ])('in "%s" with %j', (text, changes, kinds) => {
    const { jobs, steps } = parsePlan(text);
    const harm = jobs.flatMap((job) =>
      steps.flat().flatMap((one) => permittedHarm(job, new Set(['n2']), one)),
    );
    const seen = { ending: undefined, hasProgressed: true, messages: [], ...changes };
    expect(kindsOf(checkJob(seen, harm))).toEqual(kinds);
  });
});

test('a job must exit on request, with its own status', () => {
  expect(checkExit('status 42', 'status 42')).toEqual([]);
  expect(kindsOf(checkExit('status 137', 'status 42'))).toEqual(['lost job']);
  expect(kindsOf(checkExit(undefined, 'status 42'))).toEqual(['hang']);
});

describe('leftovers', () => {
  const baseline = ['n1 process agent', 'n1 mount /run'];

  test('accepts what a node creates on first use', () => {
    expect(checkLeftovers(baseline, [...baseline, 'n1 process exec-watch', 'n1 cgroup /krg'])).toEqual([]);
  });

  test.each([
    ['n1 process shim', 1],
    ['n1 process exec-watch', 2],
    ['n1 mount /run', 1],
    ['n1 cgroup /krg/guests/65636.2', 1],
    ['n1 file /run/krg/state/guests/65636.json', 1],
    ['n1 file /run/krg/endpoints/*', 33],
  ])('reports "%s" (%d more)', (item, count) => {
    const current = [...baseline, ...Array<string>(count).fill(item)];
    expect(checkLeftovers(baseline, current)).toEqual([{ kind: 'leak', detail: `left behind: ${item}` }]);
  });
});

test('reports a growth of descriptors or memory', () => {
  const agent = { name: 'n1 agent', descriptors: 50, memoryMib: 30 };
  const helper = { name: 'n1 user-files', descriptors: 3, memoryMib: 0 };
  const check = (...current: Usage[]): string[] => checkUsage([agent], current).map(({ detail }) => detail);
  expect(check({ ...agent, descriptors: 55, memoryMib: 50 })).toEqual([]);
  expect(check({ ...agent, descriptors: 64 }, helper)).toEqual([]);
  expect(check({ ...agent, descriptors: 64 })).toEqual(['n1 agent: descriptors grew from 50 to 64']);
  expect(check({ ...agent, memoryMib: 100 })).toEqual(['n1 agent: memoryMib grew from 30 to 100']);
});
