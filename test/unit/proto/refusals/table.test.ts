// Checks the table of refusals (expected failures with a stable code): the codes are well formed, unique and
// in use, and the generated documentation is current.
import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { REFUSALS_BY_SUBJECT, REFUSALS } from '../../../../proto/refusals/table';

const ROOT = join(__dirname, '../../../..');
const PRODUCT_FOLDERS = ['agent', 'cli', 'lab', 'proto', 'scheduler', 'task', 'web'];
const codes = Object.values(REFUSALS_BY_SUBJECT).flatMap((definitions) => Object.keys(definitions));

test('no code is defined twice, and every code belongs to a subject', () => {
  expect([...codes].sort()).toEqual(Object.keys(REFUSALS).sort());
});

test('codes are kebab-case', () => {
  expect(codes.filter((code) => !/^[a-z][a-z\d]*(-[a-z\d]+)*$/.test(code))).toEqual([]);
});

test('every code is used by the product', () => {
  const source = PRODUCT_FOLDERS.flatMap((folder) =>
    readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' }).map((name) => join(folder, name)),
  )
    .filter((path) => /\.tsx?$/.test(path) && !path.startsWith('proto/refusals/'))
    .map((path) => readFileSync(join(ROOT, path), 'utf8'))
    .join('\n');
  expect(codes.filter((code) => !source.includes(`'${code}'`))).toEqual([]);
});

test('docs/reference/refusal-codes.md is up to date', () => {
  const script = join(ROOT, 'scripts/generate-refusal-docs.cjs');
  const { status, stderr } = spawnSync(process.execPath, [script, '--check'], { encoding: 'utf8' });
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' });
});
