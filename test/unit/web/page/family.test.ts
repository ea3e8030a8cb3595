// Tests which relatives krgview's page lists for a selected process.
import { familyOf } from '../../../../web/page/model/family';
import type { ProcessRow } from '../../../../web/wire';

const row = (pid: number, ppid: number): ProcessRow => ({ pid, ppid }) as ProcessRow;

test('lists the ancestors, oldest first, and then the children', () => {
  const rows = [row(4, 3), row(1, 0), row(3, 2), row(2, 1), row(5, 4), row(6, 4), row(7, 3)];
  expect(familyOf(4, rows).map(({ relation, process }) => `${process.pid} ${relation}`)).toEqual([
    '1 ancestor',
    '2 ancestor',
    '3 parent',
    '5 child',
    '6 child',
  ]);
});

test('terminates on a cycle of parent PIDs', () => {
  expect(familyOf(1, [row(1, 2), row(2, 1)])).toHaveLength(2);
});
