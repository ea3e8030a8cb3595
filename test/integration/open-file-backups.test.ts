// Tests the `backup` and `recreate` commands of krg-user-files. A checkpoint copies the files that the
// process has open for writing, so that a restart can recreate any such file that has since been renamed or
// deleted.
import { execFileSync, spawnSync } from 'node:child_process';
import {
  chownSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import type { HeldFile, RecreatedFile } from '../../agent/platform/wire/control';
import { PYTHON } from '../helpers/sandbox';
import { scratchDirectory } from '../helpers/scratch';
import { commandInput, USER_FILES } from '../helpers/user-files';

const USER = 51_000;
const TEAM = 51_001; // a supplementary group of the user
const scratch = scratchDirectory();
const checkpointDir = join(scratch.path, 'saved');
const userDir = join(scratch.path, 'own');
const [renamed, removed, modified] = ['renamed', 'removed', 'kept'].map((name) => join(userDir, name)) as [
  string,
  string,
  string,
];

const batch = { user: { uid: USER, gid: USER, groups: [TEAM] }, directory: checkpointDir, first: 0 };

// These functions return the helper's error output.
const errorsOf = (command: string, input: Buffer): string =>
  spawnSync(USER_FILES, [command], { input }).stderr.toString();
const held = (path: string): HeldFile => ({
  path,
  inode: statSync(path, { throwIfNoEntry: false })?.ino ?? 0,
});
const backUp = (...paths: string[]): string =>
  errorsOf('backup', commandInput('backup', { batch, files: paths.map(held) }));
const recreate = (...files: RecreatedFile[]): string =>
  errorsOf('recreate', commandInput('recreate', { batch, files }));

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
  expect(backUp(renamed, removed, modified)).toBe('');
  renameSync(renamed, join(userDir, 'another'));
  unlinkSync(removed);
  writeFileSync(modified, 'changed');
  expect(
    recreate(...[renamed, removed, modified].map((path) => ({ path, mode: 0o100640, sizeBytes: 5 }))),
  ).toBe('');
  for (const path of [renamed, removed]) {
    expect(readFileSync(path, 'utf8')).toBe(`of ${path}`);
    expect(statSync(path)).toMatchObject({ uid: USER, mode: 0o100640 });
  }
  expect(readFileSync(modified, 'utf8')).toBe('changed');
});

test('opens a recreated file to nobody who could not read the original', () => {
  const cwd = join(scratch.path, 'shared');
  const [NAMED, INHERITED, FOREIGN_GROUP] = [4321, 4322, 777];
  mkdirSync(cwd);
  // The entries are those of linux/posix_acl.h: owner, named user, group, mask and others.
  const setUp = `import os, struct
def acl(user): return struct.pack('<I' + 'HHi' * 5, 2, 1, 6, -1, 2, 4, user, 4, 0, -1, 16, 4, -1, 32, 0, -1)
for name, gid in ('acl', ${USER}), ('plain', ${USER}), ('team', ${TEAM}), ('foreign', ${FOREIGN_GROUP}), ('public', ${FOREIGN_GROUP}):
    open(name, 'w').write(name + ' '); os.chown(name, ${USER}, gid); os.chmod(name, 0o644 if name == 'public' else 0o640)
os.setxattr('acl', 'system.posix_acl_access', acl(${NAMED}))
os.setxattr('.', 'system.posix_acl_default', acl(${INHERITED}))
os.chown('.', ${USER}, ${USER}); os.chmod('.', 0o755)`;
  execFileSync(PYTHON, ['-c', setUp], { cwd });
  const paths = readdirSync(cwd).map((name) => join(cwd, name));
  const wanted = paths.map((path) => ({ path, mode: statSync(path).mode, sizeBytes: 1 }));
  expect(backUp(...paths)).toBe('');
  for (const path of paths) unlinkSync(path);
  expect(recreate(...wanted)).toBe('');
  const readAs = (uid: number, gid = uid): string =>
    execFileSync('sh', ['-c', 'cat * 2>/dev/null; true'], { cwd, uid, gid, encoding: 'utf8' });
  expect([readAs(NAMED), readAs(INHERITED), readAs(5555, USER), readAs(5555, TEAM)]).toEqual([
    'acl public ',
    'public ',
    'plain public ',
    'public team ',
  ]);
});

test("fails if a file disappears before the copy, and never uses root's privileges", () => {
  expect(backUp(join(userDir, 'gone'))).toMatch(/gone disappeared before it could be copied/);
  const rootFile = join(scratch.path, 'roots');
  writeFileSync(rootFile, 'secret', { mode: 0o600 });
  expect(backUp(rootFile)).toBe('');
  expect(readFileSync(join(checkpointDir, 'open-0'), 'utf8')).toBe('');
  recreate({ path: join(scratch.path, 'new'), mode: 0o100644, sizeBytes: 0 });
  expect(() => statSync(join(scratch.path, 'new'))).toThrow('ENOENT');
});

test('copies no other file that has taken the path of a held file', () => {
  const directory = join(scratch.path, 'exchanged');
  mkdirSync(directory);
  const files = [{ ...held(renamed), path: modified, sizeBytes: statSync(modified).size }];
  const request = { batch: { ...batch, directory }, files };
  expect(errorsOf('snapshot', commandInput('snapshot', request))).toContain('Stale file handle');
  expect(errorsOf('backup', commandInput('backup', request))).toContain('disappeared');
  expect(readFileSync(join(directory, 'open-0'), 'utf8')).toBe('');
});

test.each([
  ['invalid user credentials', { user: { uid: 2 ** 32 - 1, gid: USER } }, 1],
  ['invalid user credentials', { user: { uid: USER, gid: 2 ** 32 - 1 } }, 1],
  ['invalid user credentials', { user: { uid: USER, gid: USER, groups: Array<number>(1025).fill(TEAM) } }, 1],
  ['invalid backup number', { first: 2 ** 31 }, 1],
  ['more than 64 files', {}, 65],
  ['the list in the request is empty', {}, 0],
])('rejects a request that is out of range: %s', (message, change, count) => {
  const request = { batch: { ...batch, ...change }, files: Array<HeldFile>(count).fill(held(modified)) };
  expect(errorsOf('backup', commandInput('backup', request))).toContain(message);
});
