// Tests which of a user's files an untrusted node can access through homefs, the FUSE file system that serves
// the home node's files. Anybody may be root on an untrusted node, so the server grants the user's own access
// only to exported paths. The tests play the untrusted node by sending raw FUSE requests.
import { chmodSync, chownSync, existsSync, mkdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/migration';
import { FUSE, RawFuse } from '../helpers/raw-fuse';
import { startHome, type SandboxEndpoint } from '../helpers/sandbox';

const UID = 1234;
const [READ, WRITE] = [0, 1];
const { EACCES, EROFS } = constants.errno;
const scratch = scratchDirectory();
const userHome = join(scratch.path, 'anna');
let home: SandboxEndpoint;
let fuse: RawFuse;

function createOwned(path: string, mode: number, text?: string): void {
  const fullPath = join(scratch.path, path);
  if (text === undefined) mkdirSync(fullPath);
  else writeFileSync(fullPath, text);
  chownSync(fullPath, UID, UID);
  chmodSync(fullPath, mode);
}

beforeAll(async () => {
  chmodSync(scratch.path, 0o755);
  createOwned('anna', 0o700);
  createOwned('anna/job', 0o755);
  createOwned('anna/job/result', 0o600, 'one\n');
  createOwned('anna/notes', 0o644, 'hers\n');
  createOwned('anna/.profile', 0o644, 'true\n');
  createOwned('private', 0o600, 'hers\n');
  createOwned('public', 0o644, 'for all\n');
  createOwned('open', 0o777);
  const started = await startHome({ uid: UID, exportHome: userHome });
  home = started.home;
  // The server never exports / or an ancestor of the user's home directory, so only anna/job, the job's
  // working directory, becomes exported.
  await home.exportPaths('/', scratch.path, `${userHome}/job`);
  fuse = await RawFuse.connect(started.port, started.token);
});
afterAll(async () => {
  fuse.socket.destroy();
  await home.end();
  scratch.remove();
});

const encodeUint32s = (...values: number[]): Buffer => Buffer.from(Uint32Array.from(values).buffer);
const names = (...texts: string[]): Buffer => Buffer.from(texts.map((text) => `${text}\0`).join(''));
const nodeIdOf = (path: string): Promise<number> => fuse.lookupPath(join(scratch.path, path));
const errnoOf = async (opcode: number, nodeId: number, body: Buffer): Promise<number> =>
  Math.abs((await fuse.request(opcode, nodeId, body)).error);
const open = async (path: string, flags: number): Promise<number> =>
  errnoOf(FUSE.open, await nodeIdOf(path), encodeUint32s(flags, 0));
const create = async (directory: string, name: string): Promise<number> =>
  errnoOf(
    FUSE.create,
    await nodeIdOf(directory),
    Buffer.concat([encodeUint32s(WRITE, 0o644, 0, 0), names(name)]),
  );
const rename = async (from: string, name: string, to: string, newName: string): Promise<number> =>
  errnoOf(
    FUSE.rename,
    await nodeIdOf(from),
    Buffer.concat([encodeUint32s(await nodeIdOf(to), 0), names(name, newName)]),
  );

test('grants full access to the exported working directory, and read-only access to world-readable files', async () => {
  expect([await open('anna/job/result', WRITE), await create('anna/job', 'new')]).toEqual([0, 0]);
  expect(existsSync(join(userHome, 'job/new'))).toBe(true);
  expect([await open('public', READ), await open('public', WRITE)]).toEqual([0, EROFS]);
  expect([await open('private', READ), await create('open', 'new')]).toEqual([EACCES, EROFS]);
  await expect(nodeIdOf('anna/notes')).rejects.toThrow(`-${EACCES}`);
  expect(await errnoOf(FUSE.opendir, await nodeIdOf('anna'), encodeUint32s(0, 0))).toBe(EACCES);
  // Renaming or linking must not move a file across the boundary of the export.
  expect(await rename('anna/job', 'result', 'open', 'result')).toBe(EROFS);
  const link = Buffer.concat([encodeUint32s(await nodeIdOf('private'), 0), names('mine')]);
  expect(await errnoOf(FUSE.link, await nodeIdOf('anna/job'), link)).toBe(EROFS);
});

test('withholds login scripts such as .profile when the home directory is exported', async () => {
  await home.exportPaths(userHome);
  expect(await open('anna/notes', WRITE)).toBe(0);
  await expect(nodeIdOf('anna/.profile')).rejects.toThrow(`-${EACCES}`);
  expect([await create('anna', '.bashrc'), await rename('anna', 'notes', 'anna', '.profile')]).toEqual([
    EROFS,
    EROFS,
  ]);
  // The agent exports a single file when a migrating process has the file open.
  await home.exportPaths(`${userHome}/.profile`);
  expect(await open('anna/.profile', WRITE)).toBe(0);
});

test('prevents new files from reusing the inode number, and so the export, of a deleted exported file', async () => {
  createOwned('log', 0o600, 'data\n');
  await home.exportPaths(`${scratch.path}/log`);
  const { ino } = statSync(join(scratch.path, 'log'));
  rmSync(join(scratch.path, 'log'));
  const names = Array.from({ length: 20 }, (_, index) => `later-${index}`);
  for (const name of names) createOwned(name, 0o600, 'hers\n');
  expect(names.filter((name) => statSync(join(scratch.path, name)).ino === ino)).toEqual([]);
});
