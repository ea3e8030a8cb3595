// Checks that the C and TypeScript parts of krgps agree. Before Node.js starts, C code decides from the
// requested columns whether to use krg's built-in process listing or the system's ps, so both parts must know
// the same columns. Both parts must also assign the same numbers to the /proc files that nodes exchange.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PROCESS_COLUMNS } from '../../../../cli/format/process-columns';
import { psColumn } from '../../../../cli/format/ps-columns';
import { partNumberOf } from '../../../../agent/api/procfs/row-format';
import { MAX_NODE } from '../../../../proto/pid';

const readNativeSource = (name: string): string =>
  readFileSync(join(__dirname, '../../../../native', name), 'utf8');
const readCStringList = (constant: string): string[] =>
  (
    new RegExp(`${constant}\\[\\] =\\s*((?:"[^"]*"\\s*)+);`).exec(
      readNativeSource('commands/proc-view/needs.c'),
    )?.[1] ?? ''
  )
    .replace(/"\s*"|"/g, '')
    .trim()
    .split(' ');

test('native/commands/proc-view/needs.c lists exactly the columns of the built-in listing', () => {
  const names = PROCESS_COLUMNS.flatMap(({ key, aliases }) => [key, ...aliases]);
  expect([...readCStringList('COMMON_COLUMNS'), ...readCStringList('KRG_ONLY_COLUMNS')].sort()).toEqual(
    [...names].sort(),
  );
});

test('every column that needs only stat, status and cmdline is a ps column or a common column', () => {
  const ownColumns = new Set(readCStringList('COMMON_COLUMNS'));
  expect(
    readCStringList('PLAIN_COLUMNS').filter((name) => !ownColumns.has(name) && psColumn(name) === undefined),
  ).toEqual([]);
});

test('numbers the /proc files in the same order as native/commands/cluster-proc/rows.c', () => {
  const list =
    /view_files\[[^\]]*\] = \{([^;]*)\};/.exec(readNativeSource('commands/cluster-proc/rows.c'))?.[1] ?? '';
  const names = [...list.matchAll(/\{"(\w+)", 0\d+\}/g)].map(([, name = '']) => name);
  expect(names.map(partNumberOf)).toEqual(names.map((_name, index) => 6 + index));
  expect(partNumberOf('kmsg')).toBeUndefined();
  expect(partNumberOf('mem')).toBeUndefined();
});

test('native/commands/cluster-proc/rows.h has space for the largest cluster', () => {
  expect(Number(/MAX_NODES = (\d+)/.exec(readNativeSource('commands/cluster-proc/rows.h'))?.[1])).toBe(
    MAX_NODE,
  );
});
