// Tests the `backup` and `recreate` commands of krg-user-files. A checkpoint copies the files that the
// process has open for writing, so that a restart can recreate any such file that has since been renamed or
// deleted.
import { spawnSync } from 'node:child_process';
import { chownSync, mkdirSync, readFileSync, renameSync, statSync, unlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';

const USER = 51_000;
const KRG_USER_FILES = join(__dirname, '../../native/build/krg-user-files');
const scratch = scratchDirectory();
const checkpointDir = join(scratch.path, 'saved');
const userDir = join(scratch.path, 'own');
const [renamed, removed, modified] = ['renamed', 'removed', 'kept'].map((name) => join(userDir, name)) as [
  string,
  string,
  string,
];

const runUserFiles = (...args: string[]): string => {
  const { stderr } = spawnSync(KRG_USER_FILES, [
    args[0] ?? '',
    `${USER}:${USER}:`,
    checkpointDir,
    '0',
    ...args.slice(1),
  ]);
  return stderr.toString();
};

beforeAll(() => {
  spawnSync('chmod', ['755', scratch.path]);
  mkdirSync(checkpointDir, { mode: 0o700 });
  mkdirSync(userDir);
  chownSync(userDir, USER, USER);
  for (const path of [renamed, removed, modified]) {
    writeFileSync(path, `of ${path}`);
    chownSync(path, USER, USER);
  }
});

afterAll(() => scratch.remove());

test('recreates missing files with their contents, and leaves existing files unchanged', () => {
  expect(runUserFiles('backup', renamed, removed, modified)).toBe('');
  renameSync(renamed, join(userDir, 'another'));
  unlinkSync(removed);
  writeFileSync(modified, 'changed');
  expect(
    runUserFiles('recreate', ...[renamed, removed, modified].map((path) => `${0o100640}:5:${path}`)),
  ).toBe('');
  for (const path of [renamed, removed]) {
    expect(readFileSync(path, 'utf8')).toBe(`of ${path}`);
    expect(statSync(path)).toMatchObject({ uid: USER, mode: 0o100640 });
  }
  expect(readFileSync(modified, 'utf8')).toBe('changed');
});

test("fails if a file disappears before the copy, and never uses root's privileges", () => {
  expect(runUserFiles('backup', join(userDir, 'gone'))).toMatch(/gone disappeared before it could be copied/);
  const rootFile = join(scratch.path, 'roots');
  writeFileSync(rootFile, 'secret', { mode: 0o600 });
  expect(runUserFiles('backup', rootFile)).toBe('');
  expect(readFileSync(join(checkpointDir, 'open-0'), 'utf8')).toBe('');
  runUserFiles('recreate', `${0o100644}:0:${join(scratch.path, 'new')}`);
  expect(() => statSync(join(scratch.path, 'new'))).toThrow('ENOENT');
});
