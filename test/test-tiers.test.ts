// Checks the assignment of test files to the tiers that `npm test`, `npm run test:full` and .ci/run execute.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

interface Tiers {
  readonly QUICK: readonly string[];
  readonly filesOf: (tier: string, stage: string) => string[];
}

const ROOT = join(__dirname, '..');
const { QUICK, filesOf } = jest.requireActual<Tiers>('../scripts/jest/tiers.cjs');
const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8');
const stages = [...read('scripts/test').matchAll(/^tier_stage (\S+)/gm)].map(([, stage = '']) => stage);
const filesIn = (tier: string): string[] => stages.flatMap((stage) => filesOf(tier, stage)).sort();

test('the full tier runs every test file outside test/machines/ exactly once', () => {
  const all = readdirSync(__dirname, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.test.ts') && !name.startsWith('machines/'))
    .map((name) => `test/${name}`);
  expect(filesIn('full')).toEqual(all.sort());
});

test('the two parts of a CI run add up to the full tier, and repeat no file', () => {
  expect([...filesIn('quick'), ...filesIn('rest')].sort()).toEqual(filesIn('full'));
});

test('the sanitized stage repeats existing tests, in the full tier only', () => {
  expect(filesIn('full')).toEqual(expect.arrayContaining(filesOf('rest', 'sanitized')));
  expect(filesOf('quick', 'sanitized')).toEqual([]);
});

test('the quick tier has a privileged end-to-end test of every subject', () => {
  const clusterSubjects = readdirSync(join(__dirname, 'cluster')).map((name) => `cluster/${name}`);
  const untested = [...clusterSubjects, 'security', 'integration'].filter(
    (subject) => !QUICK.some((file) => file.startsWith(`test/${subject}/`)),
  );
  expect(untested).toEqual([]); // add a cheap test file of the subject to QUICK in scripts/jest/tiers.cjs
  expect(QUICK.filter((file) => !existsSync(join(ROOT, file)))).toEqual([]);
});

test('no unit test refers to the output of a build', () => {
  const unitTests = filesIn('quick').filter((file) => file.startsWith('test/unit/'));
  expect(unitTests.filter((file) => /\.\.\/(dist|native\/build)\b/.test(read(file)))).toEqual([]);
});
