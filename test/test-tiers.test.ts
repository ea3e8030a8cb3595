// Checks the assignment of test files to the tiers of scripts/test, and that CI tests every promise to users.
import { existsSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

interface Tiers {
  readonly NAMED_FILES: readonly string[];
  readonly filesOf: (tier: string, stage: string) => string[];
}

const ROOT = join(__dirname, '..');
const { NAMED_FILES, filesOf } = jest.requireActual<Tiers>('../scripts/jest/tiers.cjs');
const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8');
const stages = [...read('scripts/test').matchAll(/\btier_stage ([a-z-]+)/g)].map(([, stage = '']) => stage);
const filesIn = (...tiers: string[]): string[] =>
  tiers.flatMap((tier) => stages.flatMap((stage) => filesOf(tier, stage))).sort();
const filesOfCi = filesIn('quick', 'rest');

test('CI and the release tier together run every test file', () => {
  const all = globSync('test/**/*.test.ts', { cwd: ROOT }).sort();
  expect([...new Set([...filesOfCi, ...filesIn('release')])].sort()).toEqual(all);
});

test('the full tier runs each file of CI and of the extended tier once', () => {
  expect(filesIn('full')).toEqual(filesIn('quick', 'rest', 'extended'));
  expect(new Set(filesIn('full')).size).toBe(filesIn('full').length);
});

test('the tiers name only files that exist', () => {
  expect(NAMED_FILES.filter((file) => !existsSync(join(ROOT, file)))).toEqual([]);
});

test('CI has an end-to-end test of every subject but the crash matrix and the browser page', () => {
  const untested = globSync('test/cluster/*', { cwd: ROOT }).filter(
    (subject) => !filesOfCi.some((file) => file.startsWith(`${subject}/`)),
  );
  expect(untested.sort()).toEqual(['test/cluster/crashes', 'test/cluster/web']);
});

test('CI runs the tests that testing.md names for each section of the guarantees', () => {
  const rows = read('docs/development/testing.md').split('\n');
  const sections = [...read('docs/reference/guarantees.md').matchAll(/^#{2,} (.+)/gm)];
  expect(sections.length).toBeGreaterThan(0);
  for (const [, section = ''] of sections) {
    const files = rows
      .filter((row) => row.startsWith(`| ${section}`))
      .flatMap((row) => [...row.matchAll(/`([a-z/-]+)`/g)])
      .map(([, name = '']) => `test/${name}.test.ts`);
    expect([section, files.length > 0]).toEqual([section, true]);
    expect(files.filter((file) => !filesOfCi.includes(file))).toEqual([]);
  }
});

test('no unit test refers to the output of a build', () => {
  const unitTests = filesOfCi.filter((file) => file.startsWith('test/unit/'));
  expect(unitTests.filter((file) => /\.\.\/(dist|native\/build)\b/.test(read(file)))).toEqual([]);
});
