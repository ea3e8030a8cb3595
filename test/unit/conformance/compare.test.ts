// Tests how the conformance suite compares a run with the run at home, and checks the allowed differences.
import { ALLOWED_DIFFERENCES } from '../../conformance/allowed-differences';
import {
  compareRuns,
  failuresOf,
  formatComparison,
  formatHomeRuns,
  REMOTE_MODES,
  type AllowedDifference,
  type ModuleRun,
  type TestResult,
} from '../../conformance/compare';

function runOn(node: string, outcomes: Record<string, TestResult['outcome']>, migrations = 0): ModuleRun {
  const results = new Map<string, TestResult>();
  for (const [name, outcome] of Object.entries(outcomes)) results.set(name, { outcome, detail: '', node });
  return { results, migrations, refusals: [] };
}

const home = runOn('n1', { a: 'pass', b: 'fail' });
const allowed: AllowedDifference[] = [{ test: 'a', modes: ['remote'], reason: 'a reason' }];

test('reports changed, missing and additional tests, but no test that also fails at home', () => {
  expect(failuresOf(compareRuns('remote', home, runOn('n2', { a: 'pass', b: 'fail' }), []))).toEqual([]);
  expect(failuresOf(compareRuns('remote', home, runOn('n2', { b: 'pass', c: 'fail' }), []))).toEqual([
    'remote: a: not run, at home pass',
    'remote: b: pass, at home fail',
    'remote: c: fail, at home not run',
  ]);
});

test('prints an allowed difference, and allows the difference only in the listed modes', () => {
  const run = runOn('n2', { a: 'fail', b: 'fail' }, 1);
  const remote = compareRuns('remote', home, run, allowed);
  expect(failuresOf(remote)).toEqual([]);
  expect(formatComparison('m', remote)).toContain('a: fail, at home pass (allowed: a reason)');
  expect(failuresOf(compareRuns('migrated', home, run, allowed))).toHaveLength(1);
});

test.each(['hang', 'crash'] as const)('never accepts a %s', (outcome) => {
  const outcomes = { a: outcome, b: 'pass' } as const;
  expect(failuresOf(compareRuns('remote', runOn('n1', outcomes), runOn('n2', outcomes), allowed))).toEqual([
    `remote: a: ${outcome}, at home ${outcome}`,
  ]);
});

test('rejects a run that never left home, or that has no passing test to compare', () => {
  const outcomes = { a: 'pass', b: 'fail' } as const;
  expect(compareRuns('remote', home, home, []).defects).toEqual(['tests ran on the home node']);
  for (const run of [runOn('n1', outcomes, 2), runOn('n2', outcomes, 0)])
    expect(compareRuns('migrated', home, run, []).defects).toEqual([
      'no migration took the tests to another node',
    ]);
  expect(compareRuns('remote', runOn('n1', {}), runOn('n2', {}), []).defects).toEqual([
    'no test passed at home',
  ]);
});

test('names the tests that fail at home', () => {
  expect(formatHomeRuns([home, runOn('n1', { c: 'skip', d: 'pass' })])).toBe(
    'home: 2 passed, 1 skipped, 1 failed\n    b',
  );
});

test('counts the refusals by code', () => {
  const run = runOn('n2', { a: 'pass', b: 'fail' }, 3);
  run.refusals.push('migrate: x [shared-socket]', 'migrate: y [shared-socket]', 'killed');
  expect(formatComparison('m', compareRuns('migrated', home, run, [])).split('\n  ')).toEqual([
    'm, migrated: 0 of 2 tests differ (0 allowed, 0 hung); 3 migrations; refused: 2 shared-socket, 1 without a code',
    'for example, migrate: y [shared-socket]',
    'for example, killed',
  ]);
});

test.each(REMOTE_MODES)('at most five differences are allowed in the mode %s', (mode) => {
  expect(ALLOWED_DIFFERENCES.filter(({ modes }) => modes.includes(mode)).length).toBeLessThanOrEqual(5);
});
