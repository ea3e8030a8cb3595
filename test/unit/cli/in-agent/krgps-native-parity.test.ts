// krgps decides in C which form is meant, before Node.js is started: both must know the same columns, and the
// same files in the same order.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PROCESS_COLUMNS } from '../../../../cli/format/process-columns';
import { psColumn } from '../../../../cli/format/ps-columns';
import { partNumberOf } from '../../../../agent/api/procfs/row-format';

const readNativeSource = (name: string): string =>
  readFileSync(join(__dirname, '../../../../native', name), 'utf8');
const readCStringList = (constant: string): string[] =>
  (
    new RegExp(`${constant}\\[\\] =\\s*((?:"[^"]*"\\s*)+);`).exec(
      readNativeSource('proc-view/needs.c'),
    )?.[1] ?? ''
  )
    .replace(/"\s*"|"/g, '')
    .trim()
    .split(' ');

test('the columns of krg’s own form are those that native/proc-view/needs.c takes for it', () => {
  const names = PROCESS_COLUMNS.flatMap(({ key, aliases }) => [key, ...aliases]);
  expect([...readCStringList('COMMON_COLUMNS'), ...readCStringList('KRG_ONLY_COLUMNS')].sort()).toEqual(
    [...names].sort(),
  );
});

test('a column that ps reads from three files is one of ps’s or of both', () => {
  const ownColumns = new Set(readCStringList('COMMON_COLUMNS'));
  expect(
    readCStringList('PLAIN_COLUMNS').filter((name) => !ownColumns.has(name) && psColumn(name) === undefined),
  ).toEqual([]);
});

test('files travel under the numbers under which native/cluster-proc/rows.c reads them', () => {
  const list = /view_files\[[^\]]*\] = \{([^;]*)\};/.exec(readNativeSource('cluster-proc/rows.c'))?.[1] ?? '';
  const names = [...list.matchAll(/\{"(\w+)", 0\d+\}/g)].map(([, name = '']) => name);
  expect(names.map(partNumberOf)).toEqual(names.map((_name, index) => 6 + index));
  expect(partNumberOf('kmsg')).toBeUndefined();
  expect(partNumberOf('mem')).toBeUndefined();
});
