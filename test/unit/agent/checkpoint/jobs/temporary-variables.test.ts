// Which variables of a job say where its temporary files are, also by the word of a host.
import { selectTemporaryVariables } from '../../../../../agent/checkpoint/temporary-files';
import { isExported } from '../../../../../agent/migration/sandbox/exported-paths';

test('$TMPDIR, and those that name something in such a directory', () => {
  const environment = [
    'HOME=/home/anna',
    'OLDPWD=/tmp/a',
    'TMPDIR=/scratch',
    'OUT=/scratch/out',
    'KEY=secret',
  ];
  expect(selectTemporaryVariables(environment)).toEqual([
    'TMPDIR=/scratch',
    'OLDPWD=/tmp/a',
    'OUT=/scratch/out',
  ]);
});

test.each([
  '/home/anna',
  'TMPDIR=/home/anna',
  'TMPDIR=/lent/../home/anna',
  'TMPDIR=/lent/\0',
  'TMPDIR=lent',
  'TMPDIR=/lent/home',
])('a host has nothing copied that it was not lent: %j', (text) =>
  expect(
    selectTemporaryVariables(
      [text],
      (path) => isExported(path, ['/lent/home'], '/lent/home') || path.startsWith('/lent/.'),
    ),
  ).toEqual([]),
);
