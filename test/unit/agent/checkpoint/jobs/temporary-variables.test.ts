// Tests which environment variables are recorded as pointing to a job's temporary files. The list of
// variables may come from an untrusted node.
import { selectTemporaryVariables } from '../../../../../agent/checkpoint/temporary-files';
import { isExported } from '../../../../../agent/migration/sandbox/exported-paths';

test('selects TMPDIR and the variables that mention a temporary directory', () => {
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
  'TMPDIR=/data/../home/anna',
  'TMPDIR=/data/\0',
  'TMPDIR=data',
  'TMPDIR=/data/home',
])('ignores a variable from an untrusted node that names no exported directory: %j', (text) =>
  expect(
    selectTemporaryVariables(
      [text],
      (path) =>
        isExported(path, [{ path: '/data/home', access: 'PATH_ONLY', inode: '1' }]) ||
        path.startsWith('/data/.'),
    ),
  ).toEqual([]),
);
