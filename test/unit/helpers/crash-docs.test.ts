// Checks that docs/reference/crash-matrix.md matches the table of expected outcomes that the crash tests use.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { markdownTable } from '../../helpers/crash-rows';
import { cellsOf, MIGRATION_FAILPOINTS } from '../../helpers/crash-table';

const page = readFileSync(join(__dirname, '../../../docs/reference/crash-matrix.md'), 'utf8');

test('docs/reference/crash-matrix.md shows the table that the crash tests check', () => {
  expect(page).toContain(markdownTable());
});

test('docs/reference/crash-matrix.md lists every failpoint in order', () => {
  expect([...page.matchAll(/^\d+\. `([a-z]+-[a-z]+)`:/gm)].map((match) => match[1])).toEqual(
    MIGRATION_FAILPOINTS,
  );
});

test('parses a row with one letter per failpoint, and skips dashes', () => {
  expect(cellsOf('S--- ---- --- --- --K')).toEqual([
    { failpoint: 'home-described', expected: 'source' },
    { failpoint: 'home-done', expected: 'killed' },
  ]);
  expect(() => cellsOf('SSS')).toThrow(/17 letters/);
});
