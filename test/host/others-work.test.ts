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
import { FRAME } from '../../agent/native/frames';
import { markedProgram } from '../../agent/rooms/file-servers';
import { eventually, scratchDirectory } from '../helpers/migration';
import { FUSE, NOTICE, RawFuse, type Notice } from '../helpers/raw-fuse';
import { startHome, strings, type RoomEnd } from '../helpers/room';

const UID = 1234;
const [READ, READ_WRITE, APPEND] = [0, 2, 0o2000];
const [JOB, OTHER, UNKNOWN] = [11, 22, 2 ** 31 - 1]; // native/room/wire.h
const MARK = 1;
const TEXT = 'as it was before\n';
const scratch = scratchDirectory();
const lent = join(scratch.path, 'lent');
let home: RoomEnd;
let fuse: RawFuse;

function make(path: string): string {
  const file = join(scratch.path, path);
  writeFileSync(file, TEXT);
  chownSync(file, UID, UID);
  return file;
}

beforeEach(async () => {
  chmodSync(scratch.path, 0o755);
  mkdirSync(lent, { recursive: true });
  chownSync(lent, UID, UID);
  const started = await startHome({ uid: UID, lendsIn: lent });
  home = started.home;
  await home.ask(FRAME.lend, strings(`path=${lent}`));
  fuse = await RawFuse.connect(started.port, started.token);
  await mark(MARK);
});
afterEach(async () => {
  const ended = home.end(); // also when nobody got in
  fuse.socket.destroy();
  await ended;
});
afterAll(() => scratch.remove());

const program = (mark: number, pid: number): Buffer => markedProgram({ mark, pid });
const mark = (number: number, pid = JOB): Promise<Buffer> => home.ask(FRAME.mark, program(number, pid));

/** Returns the number of the error. `named`: the file that the host says it is. */
async function write(
  pid: number,
  path: string,
  flags: number,
  at: number,
  text: string,
  named?: number,
): Promise<number> {
  fuse.pid = pid;
  const node = await fuse.find(path);
  const request = writeRequest(await open(node, flags), flags, at, text);
  return Math.abs((await fuse.ask(FUSE.write, named ?? node, request)).error);
}

async function open(node: number, flags: number): Promise<bigint> {
  const { body } = await fuse.ask(FUSE.open, node, Buffer.from(Uint32Array.of(flags, 0).buffer));
  return body.readBigUInt64LE();
}

function writeRequest(handle: bigint, flags: number, at: number, text: string): Buffer {
  const head = Buffer.alloc(40);
  head.writeBigUInt64LE(handle, 0);
  head.writeBigUInt64LE(BigInt(at), 8);
  head.writeUInt32LE(text.length, 16);
  head.writeUInt32LE(flags, 32);
  return Buffer.concat([head, Buffer.from(text)]);
}

/** The job makes a file in the directory that is lent. */
async function create(name: string): Promise<void> {
  fuse.pid = JOB;
  const made = Buffer.from(Uint32Array.of(READ_WRITE, 0o644, 0, 0).buffer);
  await fuse.ask(FUSE.create, await fuse.find(lent), Buffer.concat([made, Buffer.from(`${name}\0`)]));
}

async function undo(...programs: Buffer[]): Promise<number> {
  return undoUntil(2n ** 64n - 1n, ...programs);
}

/** The programs have left this room then (Unix time in ms). */
async function undoUntil(ms: bigint, ...programs: Buffer[]): Promise<number> {
  const until = Buffer.from(BigUint64Array.of(ms).buffer);
  return (await home.ask(FRAME.undo, Buffer.concat([until, ...programs]))).readUInt32LE();
}

/** Resolves when the home has heard that others have changed this file. */
async function heardOf(file: string): Promise<void> {
  const node = await fuse.find(file);
  await eventually(
    () => fuse.find(file),
    () => fuse.notices.some((notice) => notice.code === NOTICE.inode && notice.node === node),
  );
}

test('what a program has written over is as it was', async () => {
  const file = make('lent/own');
  expect(await write(JOB, file, READ_WRITE, 0, 'JOB')).toBe(0);
  expect(await undo(program(MARK, JOB))).toBe(0);
  expect(readFileSync(file, 'utf8')).toBe(TEXT);
});

test('what a program writes at once is not taken for the work of others', async () => {
  const file = make('lent/busy');
  const node = await fuse.find(file);
  const handle = await open(node, READ_WRITE);
  const count = 5000;
  fuse.pid = JOB;
  for (let number = 0; number < count; number++)
    fuse.send(FUSE.write, node, writeRequest(handle, READ_WRITE, number % TEXT.length, '-'));
  const isAnswer = ({ code }: Notice): boolean => code === 0;
  await eventually(
    () => fuse.find(file),
    () => fuse.notices.filter(isAnswer).length === count,
  );
  expect(await undo(program(MARK, JOB))).toBe(0);
  expect(readFileSync(file, 'utf8')).toBe(TEXT);
});

test('what another program has written to the same file stays', async () => {
  const [over, log] = [make('lent/shared'), make('lent/log')];
  for (const [at, pid] of [OTHER, JOB, OTHER].entries()) {
    expect(await write(pid, over, READ_WRITE, 3 * at, `-${pid}`)).toBe(0);
    expect(await write(pid, log, READ_WRITE | APPEND, 0, `${pid}\n`)).toBe(0);
  }
  expect(await write(JOB, log, READ_WRITE | APPEND, 0, `${JOB}\n`)).toBe(0);
  await undo(program(MARK, JOB));
  expect(readFileSync(over, 'utf8')).toBe('-22-11-22 before\n');
  expect(readFileSync(log, 'utf8')).toBe(`${TEXT}22\n11\n22\n11\n`);
});

/** Of which the kernel tells nobody. */
function changeByMapping(file: string): void {
  const change =
    'import mmap, sys; file = open(sys.argv[1], "r+b"); mmap.mmap(file.fileno(), 0)[0:3] = b"new"';
  execFileSync('python3', ['-c', change, file]);
}

test('what others have changed by way of a mapping stays', async () => {
  const file = make('lent/mapped');
  expect(await write(JOB, file, READ_WRITE, 3, 'JOB')).toBe(0);
  changeByMapping(file);
  expect(await write(JOB, file, READ_WRITE, 3, 'BOJ')).toBe(0);
  expect(await undo(program(MARK, JOB))).toBe(1);
  expect(readFileSync(file, 'utf8')).toBe(`newBOJ${TEXT.slice(6)}`);
});

test('a host has nothing put back in a file that it may only read', async () => {
  const file = make('public');
  expect(await write(JOB, file, READ, 0, 'JOB')).toBe(constants.errno.EBADF);
  changeByMapping(file);
  await fuse.find(file);
  expect(await undo(program(MARK, JOB))).toBe(0);
  expect(readFileSync(file, 'utf8')).toBe(TEXT.replace('as ', 'new'));
});

test('what others have appended before a later save stays', async () => {
  const log = make('lent/log');
  const append = (): Promise<number> => write(JOB, log, READ_WRITE | APPEND, 0, 'JOB\n');
  await append();
  appendFileSync(log, 'others\n');
  await mark(MARK + 1);
  await append();
  expect(await undo(program(MARK, JOB))).toBe(1);
  expect(readFileSync(log, 'utf8')).toBe(`${TEXT}JOB\nothers\nJOB\n`);
});

test('what others have appended to a file that a program has made stays', async () => {
  const log = join(lent, 'new');
  await create('new');
  await write(JOB, log, READ_WRITE | APPEND, 0, 'JOB\n');
  appendFileSync(log, 'others\n');
  await heardOf(log);
  await write(JOB, log, READ_WRITE | APPEND, 0, 'JOB\n');
  expect(await undo(program(MARK, JOB))).toBe(1);
  expect(readFileSync(log, 'utf8')).toBe('JOB\nothers\nJOB\n');
});

test('what others have written to a file that a program has made, and writes over, is there again', async () => {
  const file = join(lent, 'made');
  await create('made');
  await write(JOB, file, READ_WRITE, 0, 'JOB');
  writeFileSync(file, 'others');
  await heardOf(file);
  await write(JOB, file, READ_WRITE, 0, 'JOB');
  expect(await undo(program(MARK, JOB))).toBe(1);
  expect(readFileSync(file, 'utf8')).toBe('others');
});

test('what others have written after a program has left stays', async () => {
  const file = make('lent/config');
  await write(JOB, file, READ_WRITE, 0, 'JOB');
  const left = BigInt(Date.now());
  appendFileSync(file, 'others\n');
  await heardOf(file);
  expect(await undoUntil(left, program(MARK, JOB))).toBe(1);
  expect(readFileSync(file, 'utf8')).toBe(`${TEXT.replace('as ', 'JOB')}others\n`);
});

test('all stays while nobody knows whose something is', async () => {
  const files = ['one', 'two'].map((name) => make(join('lent', name)));
  for (const [at, file] of files.entries()) await write(at === 0 ? JOB : UNKNOWN, file, READ_WRITE, 0, 'JOB');
  expect(await undo(program(MARK, JOB))).toBe(1);
  for (const file of files) expect(readFileSync(file, 'utf8')).toBe(TEXT.replace('as ', 'JOB'));
});

test('of two programs that are lost one has its files back though the other cannot', async () => {
  const [own, touched] = [make('lent/of-job'), make('lent/of-other')];
  await mark(MARK + 1, OTHER);
  await write(JOB, own, READ_WRITE, 0, 'JOB');
  await write(OTHER, touched, READ_WRITE, 0, 'TWO');
  appendFileSync(touched, 'others\n');
  await heardOf(touched);
  const left = await home.ask(FRAME.cut, Buffer.concat([program(MARK + 1, OTHER), program(MARK, JOB)]));
  expect([left.readUInt32LE(0), left.readUInt32LE(4)]).toEqual([1, 0]);
  expect(readFileSync(own, 'utf8')).toBe(TEXT);
  expect(readFileSync(touched, 'utf8')).toBe(`${TEXT.replace('as ', 'TWO')}others\n`);
});

test('of a program that a home has never marked it does not say that all is undone', async () => {
  await write(OTHER, make('lent/unmarked'), READ_WRITE, 0, 'TWO');
  expect(await undo(program(MARK, OTHER))).toBe(1);
});

test('a home tells which mark it has, if that is a later one', async () => {
  expect((await mark(MARK + 2)).readBigUInt64LE()).toBe(BigInt(MARK + 2));
  expect((await mark(MARK + 1)).readBigUInt64LE()).toBe(BigInt(MARK + 2));
});

test.each([0, APPEND])('a host has no file cut off that it names for another one (%i)', async (flag) => {
  const [thesis, own] = [make('thesis'), make('lent/empty')];
  truncateSync(own);
  const named = await fuse.find(thesis);
  expect(await write(JOB, own, READ_WRITE | flag, 0, '-'.repeat(TEXT.length), named)).toBe(0);
  expect(await undo(program(MARK, JOB))).toBe(0);
  expect([thesis, own].map((file) => readFileSync(file, 'utf8'))).toEqual([TEXT, '']);
});

test('what others have moved, and changed there, stays', async () => {
  const [file, folder] = [make('lent/moved'), join(scratch.path, 'kept')];
  expect(await write(JOB, file, READ_WRITE, 0, 'JOB')).toBe(0);
  mkdirSync(folder);
  renameSync(file, join(folder, 'moved'));
  appendFileSync(join(folder, 'moved'), 'others\n');
  await fuse.find(lent);
  expect(await undo(program(MARK, JOB))).toBeGreaterThan(0);
  expect(readFileSync(join(folder, 'moved'), 'utf8')).toBe(`${TEXT.replace('as ', 'JOB')}others\n`);
});

test('what others have put in the place of a file stays, and with it what belongs together', async () => {
  const [config, data] = [make('lent/replaced'), make('lent/data')];
  for (const file of [config, data]) await write(JOB, file, READ_WRITE, 0, 'JOB');
  renameSync(make('lent/edited'), config);
  expect(await undo(program(MARK, JOB))).toBeGreaterThan(0);
  expect([config, data].map((file) => readFileSync(file, 'utf8'))).toEqual([
    TEXT,
    TEXT.replace('as ', 'JOB'),
  ]);
});

test('lines that others have taken over into another file of that name count as left', async () => {
  const log = make('lent/rewritten');
  expect(await write(JOB, log, READ_WRITE | APPEND, 0, 'JOB\n')).toBe(0);
  const edited = make('lent/edited');
  writeFileSync(edited, readFileSync(log));
  renameSync(edited, log);
  expect(await undo(program(MARK, JOB))).toBe(1);
  expect(readFileSync(log, 'utf8')).toBe(`${TEXT}JOB\n`);
});

test('what others change stays though more has changed than the kernel tells', async () => {
  const file = make('lent/changed');
  expect(await write(JOB, file, READ_WRITE, 0, 'JOB')).toBe(0);
  const most = Number(readFileSync('/proc/sys/fs/fanotify/max_queued_events', 'utf8'));
  const stop = (signal: NodeJS.Signals): void =>
    home.pids().forEach((pid) => process.kill(Number(pid), signal));
  stop('SIGSTOP');
  for (let number = 0; number <= 2 * most; number++) writeFileSync(join(lent, `${number}`), '');
  appendFileSync(file, 'others\n');
  stop('SIGCONT');
  await heardOf(file);
  expect(await undo(program(MARK, JOB))).toBeGreaterThan(0);
  expect(readFileSync(file, 'utf8')).toBe(`${TEXT.replace('as ', 'JOB')}others\n`);
});
