// Tests the check that a path names the same file on the source and the target of a migration. Two temporary
// directories represent the root directories of the nodes.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  chmodSync,
  chownSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { UserFiles } from '../../agent/platform/native/user-files';
import { compareFiles, identifyFiles, type FileLookup } from '../../agent/migration/preflight/file-identity';
import type { FileUser } from '../../agent/platform/linux/proc/credentials';
import { verifyRootOpenedFiles } from '../../agent/checkpoint/root-opened-files';
import type { FileIdentity__Output } from '../../proto';
import type { Refusal } from '../../proto/errors';
import { listTreeFiles, type FileUse } from '../../agent/migration/preflight/tree-files';
import type { ProcFd, ProcMap } from '../../agent/platform/linux/proc/proc';
import { refusalLike } from '../helpers/refusal-matchers';

let tempDir: string;
let sourceRoot: string;
let targetRoot: string;

beforeEach(() => {
  tempDir = mkdtempSync(join(tmpdir(), 'krg-identity-'));
  sourceRoot = join(tempDir, 'here');
  targetRoot = join(tempDir, 'there');
  [sourceRoot, targetRoot].forEach((root) => mkdirSync(root));
});

afterEach(() => rmSync(tempDir, { recursive: true }));

const files = new UserFiles(join(__dirname, '../../native/build'));
afterAll(() => files.close());

// Identifies the file on the source and compares the file on the target.
//
// @param changes fields that override the identity reported by the source
// @returns the refusal, a text for a file that root must open for the user, or undefined if the file is
//   accepted
async function compareOnTarget(
  use: FileUse,
  path = '/f',
  changes: Partial<FileIdentity__Output> = {},
  user: FileUser | 'root' = 'root',
): Promise<Refusal | string | undefined> {
  const procPath = join(sourceRoot, path);
  const lookUp: FileLookup = (names, withBeginning) => files.follow(names, withBeginning);
  const [identity] = await identifyFiles(files, lookUp, 'self', [
    { path, use, procPath, inode: statSync(procPath).ino },
  ]);
  const reported = { ...identity, path: join(targetRoot, path), ...changes } as FileIdentity__Output;
  const { reason, rootOpened } = await compareFiles(files, 'self', user, [reported]);
  if (reason !== undefined) return { ...reason, message: reason.message.replace(targetRoot, '') };
  return rootOpened.map((file) => `for root: ${file.use}`)[0];
}

test.each(['mapped', 'read', 'written', 'appended'] as const)(
  'accepts a file that both nodes share and that is %s',
  async (use) => {
    writeFileSync(join(sourceRoot, 'f'), 'text');
    linkSync(join(sourceRoot, 'f'), join(targetRoot, 'f'));
    expect(await compareOnTarget(use)).toBeUndefined();
  },
);

test.each([
  ['mapped', undefined],
  ['read', undefined],
  ['written', refusalLike('file-differs', 'open file /f ')],
  ['appended', refusalLike('file-differs', 'open file /f ')],
] as const)(
  'accepts an identical copy only if the file is not modified: %s',
  async (use, expectedMessage) => {
    for (const root of [sourceRoot, targetRoot]) writeFileSync(join(root, 'f'), 'text');
    expect(await compareOnTarget(use)).toEqual(expectedMessage);
  },
);

test('treats a file with the same inode number on a cloned machine as a copy, acceptable only for reading', async () => {
  writeFileSync(join(sourceRoot, 'f'), 'text');
  linkSync(join(sourceRoot, 'f'), join(targetRoot, 'f'));
  const clone = { fileSystem: 'another-boot 65024' };
  expect(await compareOnTarget('appended', '/f', clone)).toEqual(
    refusalLike('file-differs', 'open file /f '),
  );
  expect(await compareOnTarget('read', '/f', clone)).toBeUndefined();
  expect(await compareOnTarget('read', '/f', { ...clone, contentId: 'head 0' })).toEqual(
    refusalLike('file-differs', 'open file /f '),
  );
});

test('omits a file that is closed during the inspection, leaving the check to the frozen tree', async () => {
  const procPath = join(sourceRoot, 'f');
  writeFileSync(procPath, `${Math.random()}`); // unique, so that no cached digest matches
  const closingLookup: FileLookup = (names, withBeginning = false) =>
    withBeginning ? Promise.resolve(names.map(() => undefined)) : files.follow(names);
  const requested = [{ path: '/f', use: 'read' as const, procPath, inode: statSync(procPath).ino }];
  expect(await identifyFiles(files, closingLookup, 'self', requested)).toEqual([]);
});

test('detects different contents of the same size, and notices when the file is replaced', async () => {
  writeFileSync(join(sourceRoot, 'f'), 'text');
  writeFileSync(join(targetRoot, 'f'), 'tent');
  expect(await compareOnTarget('mapped')).toEqual(refusalLike('file-differs', 'the file /f '));
  expect(await compareOnTarget('read')).toEqual(refusalLike('file-differs', 'open file /f '));
  rmSync(join(targetRoot, 'f'));
  writeFileSync(join(targetRoot, 'f'), 'text');
  expect(await compareOnTarget('mapped')).toBeUndefined();
});

test('reports a missing file, or a different type, owner or mode', async () => {
  writeFileSync(join(sourceRoot, 'f'), 'text');
  expect(await compareOnTarget('read')).toEqual(refusalLike('file-missing', 'open file /f '));
  execFileSync('mkfifo', [join(targetRoot, 'f')]); // the check must not block on a FIFO
  expect(await compareOnTarget('read')).toEqual(refusalLike('file-type-differs', 'open file /f '));
  rmSync(join(targetRoot, 'f'));
  writeFileSync(join(targetRoot, 'f'), 'text');
  expect(await compareOnTarget('read', '/f', { uid: 4711 })).toEqual(
    refusalLike('file-owner-differs', 'open file /f ', /\d+:\d+/, /4711:\d+/),
  );
  chmodSync(join(sourceRoot, 'f'), 0o600);
  chmodSync(join(targetRoot, 'f'), 0o644);
  expect(await compareOnTarget('read')).toEqual(refusalLike('file-mode-differs', 'open file /f ', 644, 600));
});

// The `contentId` of a file that the user cannot read: the digest of zero bytes.
const EMPTY_CONTENT_DIGEST = `head ${createHash('sha256').digest('hex')}`;
const OTHER_USER = { uid: 4711, gid: 4711, groups: [] };

test('has root open a file that the user cannot open, unless another user could replace the file', async () => {
  writeFileSync(join(sourceRoot, 'f'), 'text', { mode: 0o644 });
  linkSync(join(sourceRoot, 'f'), join(targetRoot, 'f'));
  for (const directory of [tempDir, targetRoot]) chmodSync(directory, 0o755);
  expect(await compareOnTarget('read', '/f', {}, OTHER_USER)).toBeUndefined();
  expect(await compareOnTarget('appended', '/f', {}, OTHER_USER)).toBe('for root: appended');
  chmodSync(targetRoot, 0o700);
  expect(await compareOnTarget('read', '/f', {}, OTHER_USER)).toBe('for root: read');
  expect(await compareOnTarget('read', '/f', { inode: 4711 }, OTHER_USER)).toEqual(
    refusalLike('file-differs', 'open file /f '),
  );
  chmodSync(targetRoot, 0o777);
  const restrictedMessage = refusalLike('file-access-denied', 'open file /f');
  expect(await compareOnTarget('appended', '/f', {}, OTHER_USER)).toEqual(restrictedMessage);
  chmodSync(targetRoot, 0o1777); // sticky, so other users cannot replace root's files
  expect(await compareOnTarget('appended', '/f', {}, OTHER_USER)).toBe('for root: appended');
  chownSync(targetRoot, OTHER_USER.uid, OTHER_USER.gid);
  expect(await compareOnTarget('appended', '/f', {}, OTHER_USER)).toEqual(restrictedMessage);
});

test('has root open no later file with the same path, inode number, owner and mode', async () => {
  const path = join(targetRoot, 'f');
  const identify = async (): Promise<FileIdentity__Output> => {
    rmSync(path, { force: true });
    writeFileSync(path, 'text', { mode: 0o600 });
    const wanted = [{ path, use: 'appended', procPath: path }] as const;
    return (
      await identifyFiles(files, (names) => files.follow(names), 'self', wanted)
    )[0] as FileIdentity__Output;
  };
  const first = await identify();
  const { rootOpened } = await compareFiles(files, 'self', OTHER_USER, [first]);
  expect(await verifyRootOpenedFiles(files, rootOpened)).toMatchObject({ value: [{ path }] });
  await pause(20); // a file system without handles has only the birth time, in clock ticks
  const { inode } = await identify();
  const migration = await compareFiles(files, 'self', OTHER_USER, [{ ...first, inode }]);
  const restart = await verifyRootOpenedFiles(
    files,
    rootOpened.map((file) => ({ ...file, inode })),
  );
  expect([migration.reason?.code, restart.ok]).toEqual(['file-differs', false]);
});

test('refuses an execute-only file for a migration, but accepts the file for a remote exec', async () => {
  writeFileSync(join(sourceRoot, 'f'), 'text', { mode: 0o711 });
  linkSync(join(sourceRoot, 'f'), join(targetRoot, 'f'));
  for (const directory of [tempDir, targetRoot]) chmodSync(directory, 0o755);
  expect(await compareOnTarget('mapped', '/f', {}, OTHER_USER)).toEqual(
    refusalLike('file-not-readable', 'the file /f'),
  );
  expect(
    await compareOnTarget('executed', '/f', { contentId: EMPTY_CONTENT_DIGEST }, OTHER_USER),
  ).toBeUndefined();
});

test.each(['cwd', 'directory'] as const)(
  'requires the same owner and mode for a directory (%s)',
  async (use) => {
    const name = use === 'cwd' ? 'working directory /d' : 'open directory /d';
    mkdirSync(join(sourceRoot, 'd'), { mode: 0o700 });
    expect(await compareOnTarget(use, '/d')).toEqual(refusalLike('file-missing', name));
    mkdirSync(join(targetRoot, 'd'), { mode: 0o700 });
    expect(await compareOnTarget(use, '/d')).toBeUndefined();
    expect(await compareOnTarget(use, '/d', { gid: 4711 })).toEqual(refusalLike('file-owner-differs', name));
    chmodSync(join(targetRoot, 'd'), 0o755);
    expect(await compareOnTarget(use, '/d')).toEqual(refusalLike('file-mode-differs', name, 755, 700));
  },
);

test('has root open a working directory only if the user has no permission on the directory itself', async () => {
  for (const root of [sourceRoot, targetRoot]) mkdirSync(join(root, 'd'));
  const setMode = (mode: number): void =>
    [sourceRoot, targetRoot].forEach((root) => {
      chmodSync(join(root, 'd'), mode);
    });
  const restrictedMessage = refusalLike('file-access-denied', 'working directory /d');
  setMode(0o750);
  expect(await compareOnTarget('cwd', '/d', {}, OTHER_USER)).toBe('for root: cwd');
  expect(await compareOnTarget('cwd', '/d', {}, { ...OTHER_USER, groups: [0] })).toEqual(restrictedMessage);
  setMode(0o755); // now only an ancestor directory denies access
  expect(await compareOnTarget('cwd', '/d', {}, OTHER_USER)).toEqual(restrictedMessage);
});

test('lists each file once with its most demanding use, and omits unnamed and kernel files', () => {
  const fd = (link: string, flags: number, mode = 0o100644): { pid: number; fd: ProcFd } => ({
    pid: 1,
    fd: {
      fd: 3,
      procPath: '',
      link,
      inode: 1,
      rdev: 0,
      dev: 1,
      mode,
      flags,
      pos: 0,
      size: 0,
      mountId: 1,
      ttyIndex: -1,
      allocatedBytes: 0,
      linkCount: 1,
      locks: [],
    },
  });
  const map = (path: string): ProcMap => ({
    procPath: '',
    perms: 'r-xp',
    dev: '1:1',
    inode: 1,
    path,
  });
  const files = listTreeFiles(
    [
      fd('/a', 0),
      fd('/a', 1),
      fd('/log', 0o2001),
      fd('/gone (deleted)', 1),
      fd('/proc/1/stat', 0),
      fd('/d', 0, 0o040755),
      fd('/e', 0, 0o040755),
      fd('pipe:[1]', 0, 0o010600),
    ],
    [
      map('/lib'),
      map('/memfd:x (deleted)'),
      map('[heap]'),
      map('/dev/shm/x'),
      map('/dev/zero (deleted)'),
      { ...map('/db'), perms: 'rw-s' },
    ],
    ['/a', '/d'].map((path) => ({ path, procPath: '' })),
  );
  expect(new Map(files.map(({ path, use }) => [path, use]))).toEqual(
    new Map([
      ['/lib', 'mapped'],
      ['/dev/shm/x', 'mapped'],
      ['/db', 'shared'],
      ['/a', 'written'],
      ['/log', 'appended'],
      ['/d', 'open-cwd'],
      ['/e', 'directory'],
    ]),
  );
});
