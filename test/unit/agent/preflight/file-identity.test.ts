// The same path on two nodes: two directories stand for their roots.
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
import { UserFiles } from '../../../../agent/native/user-files';
import { compareFiles, identify, type Look } from '../../../../agent/preflight/file-identity';
import type { FileUser } from '../../../../agent/linux/proc/user-rights';
import type { FileIdentity__Output } from '../../../../proto';
import type { Refusal } from '../../../../proto/errors';
import { unitFiles, type FileUse } from '../../../../agent/preflight/unit-files';
import type { ProcFd, ProcMap } from '../../../../agent/linux/proc/proc';
import { refusalLike } from '../../../helpers/refusal-matchers';

let base: string;
let here: string;
let there: string;

beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), 'krg-identity-'));
  here = join(base, 'here');
  there = join(base, 'there');
  [here, there].forEach((root) => mkdirSync(root));
});

afterEach(() => rmSync(base, { recursive: true }));

const files = new UserFiles(join(__dirname, '../../../../native/build'));
afterAll(() => files.close());

// What the second node says of its file; `changes`: what else the first one would have said of its own.
async function verdict(
  use: FileUse,
  path = '/f',
  changes: Partial<FileIdentity__Output> = {},
  user: FileUser | null = null,
): Promise<Refusal | string | undefined> {
  const at = join(here, path);
  const look: Look = (names, withBeginning) => files.follow(names, withBeginning);
  const [identity] = await identify(files, look, 'self', [{ path, use, at, inode: statSync(at).ino }]);
  const told = { ...identity, path: join(there, path), ...changes } as FileIdentity__Output;
  const { reason, entrusted } = await compareFiles(files, 'self', user, [told]);
  if (reason !== undefined) return { ...reason, sentence: reason.sentence.replace(there, '') };
  return entrusted.map((file) => `for root: ${file.use}`)[0];
}

test.each(['mapped', 'read', 'written', 'appended'] as const)(
  'a shared file that is %s is the same one',
  async (use) => {
    writeFileSync(join(here, 'f'), 'text');
    linkSync(join(here, 'f'), join(there, 'f'));
    expect(await verdict(use)).toBeUndefined();
  },
);

test.each([
  ['mapped', undefined],
  ['read', undefined],
  ['written', refusalLike('file-differs', 'open file /f ')],
  ['appended', refusalLike('file-differs', 'open file /f ')],
] as const)('a copy of a file that is %s', async (use, sentence) => {
  for (const root of [here, there]) writeFileSync(join(root, 'f'), 'text');
  expect(await verdict(use)).toEqual(sentence);
});

test('on a machine that was cloned a file with the same number is another one, and only read as a copy', async () => {
  writeFileSync(join(here, 'f'), 'text');
  linkSync(join(here, 'f'), join(there, 'f'));
  const clone = { fileSystem: 'another-boot 65024' };
  expect(await verdict('appended', '/f', clone)).toEqual(refusalLike('file-differs', 'open file /f '));
  expect(await verdict('read', '/f', clone)).toBeUndefined();
  expect(await verdict('read', '/f', { ...clone, content: 'head 0' })).toEqual(
    refusalLike('file-differs', 'open file /f '),
  );
});

test('a file that is closed between two looks is left out, and compared when the unit is frozen', async () => {
  const at = join(here, 'f');
  writeFileSync(at, `${Math.random()}`); // nobody remembers it
  const closing: Look = (names, withBeginning = false) =>
    withBeginning ? Promise.resolve(names.map(() => undefined)) : files.follow(names);
  const wanted = [{ path: '/f', use: 'read' as const, at, inode: statSync(at).ino }];
  expect(await identify(files, closing, 'self', wanted)).toEqual([]);
});

test('another content of the same size is noticed, and a change of it too', async () => {
  writeFileSync(join(here, 'f'), 'text');
  writeFileSync(join(there, 'f'), 'tent');
  expect(await verdict('mapped')).toEqual(refusalLike('file-differs', 'the file /f '));
  expect(await verdict('read')).toEqual(refusalLike('file-differs', 'open file /f '));
  rmSync(join(there, 'f'));
  writeFileSync(join(there, 'f'), 'text');
  expect(await verdict('mapped')).toBeUndefined();
});

test('what is missing, of another type, of somebody else or with other permissions is named', async () => {
  writeFileSync(join(here, 'f'), 'text');
  expect(await verdict('read')).toEqual(refusalLike('file-missing', 'open file /f '));
  execFileSync('mkfifo', [join(there, 'f')]); // nobody waits for its writer
  expect(await verdict('read')).toEqual(refusalLike('file-type-differs', 'open file /f '));
  rmSync(join(there, 'f'));
  writeFileSync(join(there, 'f'), 'text');
  expect(await verdict('read', '/f', { uid: 4711 })).toEqual(
    refusalLike('file-owner-differs', 'open file /f ', /\d+:\d+/, /4711:\d+/),
  );
  chmodSync(join(here, 'f'), 0o600);
  chmodSync(join(there, 'f'), 0o644);
  expect(await verdict('read')).toEqual(refusalLike('file-mode-differs', 'open file /f ', 644, 600));
});

const NOTHING_READ = `head ${createHash('sha256').digest('hex')}`; // as its user would say
const SOMEBODY = { uid: 4711, gid: 4711, groups: [] };

test('what its user may not open root has to open for a program, if nobody else could exchange it', async () => {
  writeFileSync(join(here, 'f'), 'text', { mode: 0o644 });
  linkSync(join(here, 'f'), join(there, 'f'));
  for (const directory of [base, there]) chmodSync(directory, 0o755);
  expect(await verdict('read', '/f', {}, SOMEBODY)).toBeUndefined();
  expect(await verdict('appended', '/f', {}, SOMEBODY)).toBe('for root: appended');
  chmodSync(there, 0o700);
  expect(await verdict('read', '/f', {}, SOMEBODY)).toBe('for root: read');
  expect(await verdict('read', '/f', { inode: 4711 }, SOMEBODY)).toEqual(
    refusalLike('file-differs', 'open file /f '),
  );
  chmodSync(there, 0o777);
  const closed = refusalLike('file-access-denied', 'open file /f');
  expect(await verdict('appended', '/f', {}, SOMEBODY)).toEqual(closed);
  chmodSync(there, 0o1777); // of root's files in it others exchange none
  expect(await verdict('appended', '/f', {}, SOMEBODY)).toBe('for root: appended');
  chownSync(there, SOMEBODY.uid, SOMEBODY.gid);
  expect(await verdict('appended', '/f', {}, SOMEBODY)).toEqual(closed);
});

test('what its user may execute and not read keeps a program, and not one that begins there', async () => {
  writeFileSync(join(here, 'f'), 'text', { mode: 0o711 });
  linkSync(join(here, 'f'), join(there, 'f'));
  for (const directory of [base, there]) chmodSync(directory, 0o755);
  expect(await verdict('mapped', '/f', {}, SOMEBODY)).toEqual(
    refusalLike('file-not-readable', 'the file /f'),
  );
  expect(await verdict('executed', '/f', { content: NOTHING_READ }, SOMEBODY)).toBeUndefined();
});

test.each(['cwd', 'directory'] as const)(
  'a directory (%s) has to be of the same owner and mode',
  async (use) => {
    const name = use === 'cwd' ? 'working directory /d' : 'open directory /d';
    mkdirSync(join(here, 'd'), { mode: 0o700 });
    expect(await verdict(use, '/d')).toEqual(refusalLike('file-missing', name));
    mkdirSync(join(there, 'd'), { mode: 0o700 });
    expect(await verdict(use, '/d')).toBeUndefined();
    expect(await verdict(use, '/d', { gid: 4711 })).toEqual(refusalLike('file-owner-differs', name));
    chmodSync(join(there, 'd'), 0o755);
    expect(await verdict(use, '/d')).toEqual(refusalLike('file-mode-differs', name, 755, 700));
  },
);

test('in a directory that is closed to its user there a program may stand, and find nothing', async () => {
  for (const root of [here, there]) mkdirSync(join(root, 'd'));
  const setMode = (mode: number): void =>
    [here, there].forEach((root) => {
      chmodSync(join(root, 'd'), mode);
    });
  const closed = refusalLike('file-access-denied', 'working directory /d');
  setMode(0o750);
  expect(await verdict('cwd', '/d', {}, SOMEBODY)).toBe('for root: cwd');
  expect(await verdict('cwd', '/d', {}, { ...SOMEBODY, groups: [0] })).toEqual(closed);
  setMode(0o755); // only the way there is closed
  expect(await verdict('cwd', '/d', {}, SOMEBODY)).toEqual(closed);
});

test("each file is listed once, with what asks most of it; nameless ones and the kernel's are not", () => {
  const fd = (link: string, flags: number, mode = 0o100644): { pid: number; fd: ProcFd } => ({
    pid: 1,
    fd: {
      fd: 3,
      at: '',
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
      names: 1,
      locks: [],
    },
  });
  const map = (path: string): ProcMap => ({
    at: '',
    perms: 'r-xp',
    dev: '1:1',
    inode: 1,
    path,
  });
  const files = unitFiles(
    [
      fd('/a', 0),
      fd('/a', 1),
      fd('/log', 0o2001),
      fd('/gone (deleted)', 1),
      fd('/proc/1/stat', 0),
      fd('/d', 0, 0o040755),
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
    ['/a', '/d'].map((path) => ({ path, at: '' })),
  );
  expect(new Map(files.map(({ path, use }) => [path, use]))).toEqual(
    new Map([
      ['/lib', 'mapped'],
      ['/dev/shm/x', 'mapped'],
      ['/db', 'shared'],
      ['/a', 'written'],
      ['/log', 'appended'],
      ['/d', 'directory'],
    ]),
  );
});
