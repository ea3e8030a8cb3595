// What programs of a room have changed at home is undone when their host is lost: never what others have done.
import { execFileSync } from 'node:child_process';
import {
  appendFileSync,
  chmodSync,
  chownSync,
  mkdirSync,
  readFileSync,
  renameSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { FRAME } from '../../agent/platform/native/frames';
import { encodeProgramSavepoint } from '../../agent/migration/sandbox/file-servers';
import { eventually, scratchDirectory } from '../helpers/migration';
import { FUSE, INVALIDATION, RawFuse, type Invalidation } from '../helpers/raw-fuse';
import { startHome, encodeStrings, type SandboxEndpoint } from '../helpers/sandbox';

const UID = 1234;
const [READ, READ_WRITE, APPEND] = [0, 2, 0o2000];
const [JOB, OTHER, UNKNOWN] = [11, 22, 2 ** 31 - 1]; // native/homefs/protocol.h
const SAVEPOINT = 1;
const ORIGINAL_TEXT = 'as it was before\n';
const scratch = scratchDirectory();
const exportedDir = join(scratch.path, 'lent');
let home: SandboxEndpoint;
let fuse: RawFuse;

function createOwnedFile(path: string): string {
  const file = join(scratch.path, path);
  writeFileSync(file, ORIGINAL_TEXT);
  chownSync(file, UID, UID);
  return file;
}

beforeEach(async () => {
  chmodSync(scratch.path, 0o755);
  mkdirSync(exportedDir, { recursive: true });
  chownSync(exportedDir, UID, UID);
  const started = await startHome({ uid: UID, exportHome: exportedDir });
  home = started.home;
  await home.request(FRAME.exportPaths, encodeStrings(`path=${exportedDir}`));
  fuse = await RawFuse.connect(started.port, started.token);
  await mark(SAVEPOINT);
});
afterEach(async () => {
  const ended = home.end(); // also when nobody got in
  fuse.socket.destroy();
  await ended;
});
afterAll(() => scratch.remove());

const encodeSavepoint = (savepoint: number, pid: number): Buffer =>
  encodeProgramSavepoint({ savepoint, pid });
const mark = (number: number, pid = JOB): Promise<Buffer> =>
  home.request(FRAME.savepoint, encodeSavepoint(number, pid));

/** Returns the number of the error. `named`: the file that the host says it is. */
async function write(
  pid: number,
  path: string,
  flags: number,
  offset: number,
  text: string,
  claimedNode?: number,
): Promise<number> {
  fuse.pid = pid;
  const node = await fuse.lookupPath(path);
  const request = writeRequest(await open(node, flags), flags, offset, text);
  return Math.abs((await fuse.request(FUSE.write, claimedNode ?? node, request)).error);
}

async function open(node: number, flags: number): Promise<bigint> {
  const { body } = await fuse.request(FUSE.open, node, Buffer.from(Uint32Array.of(flags, 0).buffer));
  return body.readBigUInt64LE();
}

function writeRequest(handle: bigint, flags: number, offset: number, text: string): Buffer {
  const header = Buffer.alloc(40);
  header.writeBigUInt64LE(handle, 0);
  header.writeBigUInt64LE(BigInt(offset), 8);
  header.writeUInt32LE(text.length, 16);
  header.writeUInt32LE(flags, 32);
  return Buffer.concat([header, Buffer.from(text)]);
}

/** The job makes a file in the directory that is lent. */
async function create(name: string): Promise<void> {
  fuse.pid = JOB;
  const createArgs = Buffer.from(Uint32Array.of(READ_WRITE, 0o644, 0, 0).buffer);
  await fuse.request(
    FUSE.create,
    await fuse.lookupPath(exportedDir),
    Buffer.concat([createArgs, Buffer.from(`${name}\0`)]),
  );
}

async function rollBack(...programs: Buffer[]): Promise<number> {
  return rollBackUntil(2n ** 64n - 1n, ...programs);
}

/** The programs have left this room then (Unix time in ms). */
async function rollBackUntil(ms: bigint, ...programs: Buffer[]): Promise<number> {
  const until = Buffer.from(BigUint64Array.of(ms).buffer);
  return (await home.request(FRAME.rollback, Buffer.concat([until, ...programs]))).readUInt32LE();
}

/** Resolves when the home has heard that others have changed this file. */
async function awaitInvalidation(file: string): Promise<void> {
  const node = await fuse.lookupPath(file);
  await eventually(
    () => fuse.lookupPath(file),
    () => fuse.invalidations.some((notice) => notice.code === INVALIDATION.inode && notice.node === node),
  );
}

test('what a program has written over is as it was', async () => {
  const file = createOwnedFile('lent/own');
  expect(await write(JOB, file, READ_WRITE, 0, 'JOB')).toBe(0);
  expect(await rollBack(encodeSavepoint(SAVEPOINT, JOB))).toBe(0);
  expect(readFileSync(file, 'utf8')).toBe(ORIGINAL_TEXT);
});

test('what a program writes at once is not taken for the work of others', async () => {
  const file = createOwnedFile('lent/busy');
  const node = await fuse.lookupPath(file);
  const handle = await open(node, READ_WRITE);
  const count = 5000;
  fuse.pid = JOB;
  for (let number = 0; number < count; number++)
    fuse.send(FUSE.write, node, writeRequest(handle, READ_WRITE, number % ORIGINAL_TEXT.length, '-'));
  const isReply = ({ code }: Invalidation): boolean => code === 0;
  await eventually(
    () => fuse.lookupPath(file),
    () => fuse.invalidations.filter(isReply).length === count,
  );
  expect(await rollBack(encodeSavepoint(SAVEPOINT, JOB))).toBe(0);
  expect(readFileSync(file, 'utf8')).toBe(ORIGINAL_TEXT);
});

test('what another program has written to the same file stays', async () => {
  const [overwritten, log] = [createOwnedFile('lent/shared'), createOwnedFile('lent/log')];
  for (const [index, pid] of [OTHER, JOB, OTHER].entries()) {
    expect(await write(pid, overwritten, READ_WRITE, 3 * index, `-${pid}`)).toBe(0);
    expect(await write(pid, log, READ_WRITE | APPEND, 0, `${pid}\n`)).toBe(0);
  }
  expect(await write(JOB, log, READ_WRITE | APPEND, 0, `${JOB}\n`)).toBe(0);
  await rollBack(encodeSavepoint(SAVEPOINT, JOB));
  expect(readFileSync(overwritten, 'utf8')).toBe('-22-11-22 before\n');
  expect(readFileSync(log, 'utf8')).toBe(`${ORIGINAL_TEXT}22\n11\n22\n11\n`);
});

/** Of which the kernel tells nobody. */
function changeByMapping(file: string): void {
  const change =
    'import mmap, sys; file = open(sys.argv[1], "r+b"); mmap.mmap(file.fileno(), 0)[0:3] = b"new"';
  execFileSync('python3', ['-c', change, file]);
}

test('what others have changed by way of a mapping stays', async () => {
  const file = createOwnedFile('lent/mapped');
  expect(await write(JOB, file, READ_WRITE, 3, 'JOB')).toBe(0);
  changeByMapping(file);
  expect(await write(JOB, file, READ_WRITE, 3, 'BOJ')).toBe(0);
  expect(await rollBack(encodeSavepoint(SAVEPOINT, JOB))).toBe(1);
  expect(readFileSync(file, 'utf8')).toBe(`newBOJ${ORIGINAL_TEXT.slice(6)}`);
});

test('a host has nothing put back in a file that it may only read', async () => {
  const file = createOwnedFile('public');
  expect(await write(JOB, file, READ, 0, 'JOB')).toBe(constants.errno.EBADF);
  changeByMapping(file);
  await fuse.lookupPath(file);
  expect(await rollBack(encodeSavepoint(SAVEPOINT, JOB))).toBe(0);
  expect(readFileSync(file, 'utf8')).toBe(ORIGINAL_TEXT.replace('as ', 'new'));
});

test('what others have appended before a later save stays', async () => {
  const log = createOwnedFile('lent/log');
  const append = (): Promise<number> => write(JOB, log, READ_WRITE | APPEND, 0, 'JOB\n');
  await append();
  appendFileSync(log, 'others\n');
  await mark(SAVEPOINT + 1);
  await append();
  expect(await rollBack(encodeSavepoint(SAVEPOINT, JOB))).toBe(1);
  expect(readFileSync(log, 'utf8')).toBe(`${ORIGINAL_TEXT}JOB\nothers\nJOB\n`);
});

test('what others have appended to a file that a program has made stays', async () => {
  const log = join(exportedDir, 'new');
  await create('new');
  await write(JOB, log, READ_WRITE | APPEND, 0, 'JOB\n');
  appendFileSync(log, 'others\n');
  await awaitInvalidation(log);
  await write(JOB, log, READ_WRITE | APPEND, 0, 'JOB\n');
  expect(await rollBack(encodeSavepoint(SAVEPOINT, JOB))).toBe(1);
  expect(readFileSync(log, 'utf8')).toBe('JOB\nothers\nJOB\n');
});

test('what others have written to a file that a program has made, and writes over, is there again', async () => {
  const file = join(exportedDir, 'made');
  await create('made');
  await write(JOB, file, READ_WRITE, 0, 'JOB');
  writeFileSync(file, 'others');
  await awaitInvalidation(file);
  await write(JOB, file, READ_WRITE, 0, 'JOB');
  expect(await rollBack(encodeSavepoint(SAVEPOINT, JOB))).toBe(1);
  expect(readFileSync(file, 'utf8')).toBe('others');
});

test('what others have written after a program has left stays', async () => {
  const file = createOwnedFile('lent/config');
  await write(JOB, file, READ_WRITE, 0, 'JOB');
  const left = BigInt(Date.now());
  appendFileSync(file, 'others\n');
  await awaitInvalidation(file);
  expect(await rollBackUntil(left, encodeSavepoint(SAVEPOINT, JOB))).toBe(1);
  expect(readFileSync(file, 'utf8')).toBe(`${ORIGINAL_TEXT.replace('as ', 'JOB')}others\n`);
});

test('all stays while nobody knows whose something is', async () => {
  const files = ['one', 'two'].map((name) => createOwnedFile(join('lent', name)));
  for (const [index, file] of files.entries())
    await write(index === 0 ? JOB : UNKNOWN, file, READ_WRITE, 0, 'JOB');
  expect(await rollBack(encodeSavepoint(SAVEPOINT, JOB))).toBe(1);
  for (const file of files) expect(readFileSync(file, 'utf8')).toBe(ORIGINAL_TEXT.replace('as ', 'JOB'));
});

test('of two programs that are lost one has its files back though the other cannot', async () => {
  const [jobFile, touched] = [createOwnedFile('lent/of-job'), createOwnedFile('lent/of-other')];
  await mark(SAVEPOINT + 1, OTHER);
  await write(JOB, jobFile, READ_WRITE, 0, 'JOB');
  await write(OTHER, touched, READ_WRITE, 0, 'TWO');
  appendFileSync(touched, 'others\n');
  await awaitInvalidation(touched);
  const left = await home.request(
    FRAME.fence,
    Buffer.concat([encodeSavepoint(SAVEPOINT + 1, OTHER), encodeSavepoint(SAVEPOINT, JOB)]),
  );
  expect([left.readUInt32LE(0), left.readUInt32LE(4)]).toEqual([1, 0]);
  expect(readFileSync(jobFile, 'utf8')).toBe(ORIGINAL_TEXT);
  expect(readFileSync(touched, 'utf8')).toBe(`${ORIGINAL_TEXT.replace('as ', 'TWO')}others\n`);
});

test('of a program that a home has never marked it does not say that all is undone', async () => {
  await write(OTHER, createOwnedFile('lent/unmarked'), READ_WRITE, 0, 'TWO');
  expect(await rollBack(encodeSavepoint(SAVEPOINT, OTHER))).toBe(1);
});

test('a home tells which mark it has, if that is a later one', async () => {
  expect((await mark(SAVEPOINT + 2)).readBigUInt64LE()).toBe(BigInt(SAVEPOINT + 2));
  expect((await mark(SAVEPOINT + 1)).readBigUInt64LE()).toBe(BigInt(SAVEPOINT + 2));
});

test.each([0, APPEND])('a host has no file cut off that it names for another one (%i)', async (flag) => {
  const [thesis, jobFile] = [createOwnedFile('thesis'), createOwnedFile('lent/empty')];
  truncateSync(jobFile);
  const claimedNode = await fuse.lookupPath(thesis);
  expect(await write(JOB, jobFile, READ_WRITE | flag, 0, '-'.repeat(ORIGINAL_TEXT.length), claimedNode)).toBe(
    0,
  );
  expect(await rollBack(encodeSavepoint(SAVEPOINT, JOB))).toBe(0);
  expect([thesis, jobFile].map((file) => readFileSync(file, 'utf8'))).toEqual([ORIGINAL_TEXT, '']);
});

test('what others have moved, and changed there, stays', async () => {
  const [file, folder] = [createOwnedFile('lent/moved'), join(scratch.path, 'kept')];
  expect(await write(JOB, file, READ_WRITE, 0, 'JOB')).toBe(0);
  mkdirSync(folder);
  renameSync(file, join(folder, 'moved'));
  appendFileSync(join(folder, 'moved'), 'others\n');
  await fuse.lookupPath(exportedDir);
  expect(await rollBack(encodeSavepoint(SAVEPOINT, JOB))).toBeGreaterThan(0);
  expect(readFileSync(join(folder, 'moved'), 'utf8')).toBe(`${ORIGINAL_TEXT.replace('as ', 'JOB')}others\n`);
});

test('what others have put in the place of a file stays, and with it what belongs together', async () => {
  const [config, data] = [createOwnedFile('lent/replaced'), createOwnedFile('lent/data')];
  for (const file of [config, data]) await write(JOB, file, READ_WRITE, 0, 'JOB');
  renameSync(createOwnedFile('lent/edited'), config);
  expect(await rollBack(encodeSavepoint(SAVEPOINT, JOB))).toBeGreaterThan(0);
  expect([config, data].map((file) => readFileSync(file, 'utf8'))).toEqual([
    ORIGINAL_TEXT,
    ORIGINAL_TEXT.replace('as ', 'JOB'),
  ]);
});

test('lines that others have taken over into another file of that name count as left', async () => {
  const log = createOwnedFile('lent/rewritten');
  expect(await write(JOB, log, READ_WRITE | APPEND, 0, 'JOB\n')).toBe(0);
  const edited = createOwnedFile('lent/edited');
  writeFileSync(edited, readFileSync(log));
  renameSync(edited, log);
  expect(await rollBack(encodeSavepoint(SAVEPOINT, JOB))).toBe(1);
  expect(readFileSync(log, 'utf8')).toBe(`${ORIGINAL_TEXT}JOB\n`);
});

test('what others change stays though more has changed than the kernel tells', async () => {
  const file = createOwnedFile('lent/changed');
  expect(await write(JOB, file, READ_WRITE, 0, 'JOB')).toBe(0);
  const maxQueuedEvents = Number(readFileSync('/proc/sys/fs/fanotify/max_queued_events', 'utf8'));
  const signalHome = (signal: NodeJS.Signals): void =>
    home.pids().forEach((pid) => process.kill(Number(pid), signal));
  signalHome('SIGSTOP');
  for (let number = 0; number <= 2 * maxQueuedEvents; number++)
    writeFileSync(join(exportedDir, `${number}`), '');
  appendFileSync(file, 'others\n');
  signalHome('SIGCONT');
  await awaitInvalidation(file);
  expect(await rollBack(encodeSavepoint(SAVEPOINT, JOB))).toBeGreaterThan(0);
  expect(readFileSync(file, 'utf8')).toBe(`${ORIGINAL_TEXT.replace('as ', 'JOB')}others\n`);
});
