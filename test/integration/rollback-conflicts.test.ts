// Tests conflicts during a file rollback. When a remote node fails, homefs (the FUSE file system that serves
// the home node's files) rolls a job's changes back to the savepoint of the last checkpoint, but must never
// discard the changes of other processes. The tests play the remote node by sending raw FUSE requests.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  appendFileSync,
  chmodSync,
  chownSync,
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readFileSync,
  renameSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import {
  decodeControl,
  encodeControl,
  type RollbackResult,
  type TreeSavepoint,
} from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { eventually, scratchDirectory } from '../helpers/migration';
import { FUSE, INVALIDATION, RawFuse, type Invalidation } from '../helpers/raw-fuse';
import { startHome, type SandboxEndpoint } from '../helpers/sandbox';

const UID = 1234;
const [READ, READ_WRITE, APPEND] = [0, 2, 0o2000];
// The root PIDs of two process trees, and UNKNOWN_TREE from native/sandbox/homefs/common/protocol.h, which marks a request
// that cannot be attributed to a tree.
const [JOB, OTHER, UNKNOWN] = [11, 22, 2 ** 31 - 1];
const ORPHAN_BIT = 2 ** 31;
const SAVEPOINT = 1;
const ORIGINAL_TEXT = 'as it was before\n';
const scratch = scratchDirectory();
const jobDir = join(scratch.path, 'job');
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
  mkdirSync(jobDir, { recursive: true });
  chownSync(jobDir, UID, UID);
  const started = await startHome({ uid: UID });
  home = started.home;
  fuse = await RawFuse.connect(started.port, started.token);
  await setSavepoint(SAVEPOINT);
});
afterEach(async () => {
  // Request the shutdown before disconnecting, so that the server also ends if the client never connected.
  const ended = home.end();
  fuse.socket.destroy();
  await ended;
});
afterAll(() => scratch.remove());

const savepointOf = (savepoint: number, pid: number): TreeSavepoint => ({ savepoint, pid });
const setSavepoint = (number: number, pid = JOB): Promise<Buffer> =>
  home.request(FRAME.savepoint, encodeControl('TreeSavepoint', { savepoint: number, pid }));

/**
 * Opens `path` and writes `text` on behalf of the process tree `pid`.
 *
 * @param claimedNode a false FUSE node ID to send with the write
 * @returns the errno, or 0 on success
 */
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

/** Creates a file in the job's directory on behalf of the job. */
async function create(name: string, mode = 0o644): Promise<void> {
  fuse.pid = JOB;
  const createArgs = Buffer.from(Uint32Array.of(READ_WRITE, mode, 0, 0).buffer);
  await fuse.request(
    FUSE.create,
    await fuse.lookupPath(jobDir),
    Buffer.concat([createArgs, Buffer.from(`${name}\0`)]),
  );
}

/**
 * Returns the outcome of a rollback.
 *
 * @param leftAtMs when the tree migrated away from this remote node, in ms since the Unix epoch
 */
async function rollBack(tree: TreeSavepoint, leftAtMs?: number): Promise<string> {
  return (await requestRollback(tree, leftAtMs)).outcome;
}

async function requestRollback(tree: TreeSavepoint, leftAtMs?: number): Promise<RollbackResult> {
  const request = encodeControl('Rollback', { tree, leftAtMs });
  return decodeControl('RollbackResult', await home.request(FRAME.rollback, request));
}

/** Resolves once the server has noticed another process's change to `file` and has sent an invalidation. */
async function awaitInvalidation(file: string): Promise<void> {
  const node = await fuse.lookupPath(file);
  await eventually(
    () => fuse.lookupPath(file),
    () => fuse.invalidations.some((notice) => notice.code === INVALIDATION.inode && notice.node === node),
  );
}

test('restores data that the job overwrote', async () => {
  const file = createOwnedFile('job/own');
  expect(await write(JOB, file, READ_WRITE, 0, 'JOB')).toBe(0);
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('ROLLED_BACK');
  expect(readFileSync(file, 'utf8')).toBe(ORIGINAL_TEXT);
});

test("does not mistake the job's concurrent writes for changes by other processes", async () => {
  const file = createOwnedFile('job/busy');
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
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('ROLLED_BACK');
  expect(readFileSync(file, 'utf8')).toBe(ORIGINAL_TEXT);
});

test('keeps the writes of another process tree to the same file', async () => {
  const [overwritten, log] = [createOwnedFile('job/shared'), createOwnedFile('job/log')];
  for (const [index, pid] of [OTHER, JOB, OTHER].entries()) {
    expect(await write(pid, overwritten, READ_WRITE, 3 * index, `-${pid}`)).toBe(0);
    expect(await write(pid, log, READ_WRITE | APPEND, 0, `${pid}\n`)).toBe(0);
  }
  expect(await write(JOB, log, READ_WRITE | APPEND, 0, `${JOB}\n`)).toBe(0);
  await rollBack(savepointOf(SAVEPOINT, JOB));
  expect(readFileSync(overwritten, 'utf8')).toBe('-22-11-22 before\n');
  expect(readFileSync(log, 'utf8')).toBe(`${ORIGINAL_TEXT}22\n11\n22\n11\n`);
});

test.each([
  ['a local process', false],
  ['another process tree', true],
])("keeps the job's new file while %s has the file open for writing", async (_writer, isRemote) => {
  await create('new'); // the job's own handle stays open, and is no obstacle
  const file = join(jobDir, 'new');
  const reader = openSync(file, 'r');
  fuse.pid = OTHER;
  const node = await fuse.lookupPath(file);
  const writer = isRemote ? await open(node, READ_WRITE) : openSync(file, 'a');
  expect(await requestRollback(savepointOf(SAVEPOINT, JOB))).toMatchObject({ outcome: 'CONFLICT' });
  expect(existsSync(file)).toBe(true);
  if (typeof writer === 'number') closeSync(writer);
  else await fuse.request(FUSE.release, node, Buffer.from(BigUint64Array.of(writer, 0n, 0n).buffer));
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('ROLLED_BACK');
  expect(existsSync(file)).toBe(false);
  closeSync(reader);
});

test("keeps the job's new unreadable file while another process has the file open for writing", async () => {
  await create('new', 0o200);
  const writer = openSync(join(jobDir, 'new'), 'a');
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('CONFLICT');
  closeSync(writer);
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('ROLLED_BACK');
});

test.each([
  ['a new file', 'CONFLICT'],
  ['an old file', 'ROLLED_BACK'],
])(
  'if the job has renamed %s that another process has open for writing, reports %s',
  async (age, outcome) => {
    if (age === 'a new file') await create('first');
    else createOwnedFile('job/first');
    await setSavepoint(SAVEPOINT + 1); // the log keeps the creation and the rename as separate records
    fuse.pid = JOB;
    const directory = await fuse.lookupPath(jobDir);
    const names = Buffer.from('first\0second\0');
    await fuse.request(
      FUSE.rename,
      directory,
      Buffer.concat([Buffer.from(BigUint64Array.of(BigInt(directory)).buffer), names]),
    );
    const writer = openSync(join(jobDir, 'second'), 'r+');
    expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe(outcome);
    closeSync(writer);
  },
);

test("rolls back the changes of the job's orphaned descendants", async () => {
  const file = createOwnedFile('job/log');
  expect(await write(JOB + ORPHAN_BIT, file, READ_WRITE | APPEND, 0, 'orphan\n')).toBe(0);
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('ROLLED_BACK');
  expect(readFileSync(file, 'utf8')).toBe(ORIGINAL_TEXT);
});

test('refuses a rollback past a savepoint at which orphans have left the job', async () => {
  const later = savepointOf(SAVEPOINT + 1, JOB);
  await home.request(FRAME.savepoint, encodeControl('TreeSavepoint', { ...later, supersedesEarlier: true }));
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('LOG_INCOMPLETE');
  expect(await rollBack(later)).toBe('ROLLED_BACK');
});

/** Changes a file through a memory mapping, for which the kernel generates no fanotify modify event. */
function changeByMapping(file: string): void {
  const change =
    'import mmap, sys; file = open(sys.argv[1], "r+b"); mmap.mmap(file.fileno(), 0)[0:3] = b"new"';
  execFileSync('python3', ['-c', change, file]);
}

test('keeps changes that another process made through a mapping', async () => {
  const file = createOwnedFile('job/mapped');
  expect(await write(JOB, file, READ_WRITE, 3, 'JOB')).toBe(0);
  changeByMapping(file);
  expect(await write(JOB, file, READ_WRITE, 3, 'BOJ')).toBe(0);
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('CONFLICT');
  expect(readFileSync(file, 'utf8')).toBe(`newBOJ${ORIGINAL_TEXT.slice(6)}`);
});

test('rolls nothing back in a file that the job has opened only for reading', async () => {
  const file = createOwnedFile('public');
  expect(await write(JOB, file, READ, 0, 'JOB')).toBe(constants.errno.EBADF);
  changeByMapping(file);
  await fuse.lookupPath(file);
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('ROLLED_BACK');
  expect(readFileSync(file, 'utf8')).toBe(ORIGINAL_TEXT.replace('as ', 'new'));
});

test('changes no file while another process holds a lock on one, and rolls back afterward', async () => {
  const file = createOwnedFile('job/locked');
  expect(await write(JOB, file, READ_WRITE, 0, 'JOB')).toBe(0);
  const lock =
    'import fcntl, sys; fcntl.lockf(file := open(sys.argv[1]), fcntl.LOCK_SH); print(flush=True); input()';
  const holder = spawn('python3', ['-c', lock, file]);
  await once(holder.stdout, 'data');
  const outcome = await rollBack(savepointOf(SAVEPOINT, JOB));
  holder.stdin.end('\n');
  await once(holder, 'close');
  expect([outcome, readFileSync(file, 'utf8')]).toEqual(['CONFLICT', ORIGINAL_TEXT.replace('as ', 'JOB')]);
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('ROLLED_BACK');
  expect(readFileSync(file, 'utf8')).toBe(ORIGINAL_TEXT);
});

test('keeps lines that another process appended before a later savepoint', async () => {
  const log = createOwnedFile('job/log');
  const append = (): Promise<number> => write(JOB, log, READ_WRITE | APPEND, 0, 'JOB\n');
  await append();
  appendFileSync(log, 'others\n');
  await setSavepoint(SAVEPOINT + 1);
  await append();
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('CONFLICT');
  expect(readFileSync(log, 'utf8')).toBe(`${ORIGINAL_TEXT}JOB\nothers\nJOB\n`);
});

describe('while the connection to the remote node is stalled', () => {
  /** Blocks the server's threads in their sends, including the thread that handles fanotify events. */
  async function stallConnection(): Promise<void> {
    const [large, chunkBytes] = [createOwnedFile('job/large'), 1 << 20];
    truncateSync(large, chunkBytes);
    const node = await fuse.lookupPath(large);
    const request = writeRequest(await open(node, READ), READ, 0, '');
    request.writeUInt32LE(chunkBytes, 16); // a read request has the layout of a write request
    const markStalled = await prepareWrite(createOwnedFile('job/stalled'));
    fuse.socket.pause();
    for (let count = 0; count < 48; count++) fuse.send(FUSE.read, node, request);
    await markStalled();
    appendFileSync(large, 'others\n');
  }

  /** Returns a function that lets the job overwrite the start of `file`, and needs no reply from the server. */
  async function prepareWrite(file: string): Promise<() => Promise<unknown>> {
    fuse.pid = JOB;
    const node = await fuse.lookupPath(file);
    const request = writeRequest(await open(node, READ_WRITE), READ_WRITE, 0, 'JOB');
    return () => {
      fuse.send(FUSE.write, node, request);
      return eventually(
        () => Promise.resolve(readFileSync(file, 'utf8')),
        (text) => text.startsWith('JOB'),
      );
    };
  }

  test('does not count a write just before the savepoint as a conflict, and still invalidates the file', async () => {
    const file = createOwnedFile('job/earlier');
    const writeAsJob = await prepareWrite(file);
    await stallConnection();
    appendFileSync(file, 'others\n');
    await setSavepoint(SAVEPOINT + 1);
    await writeAsJob();
    fuse.socket.resume();
    await awaitInvalidation(file);
    await home.request(FRAME.fence, Buffer.alloc(0)); // waits for the job's write
    expect(await rollBack(savepointOf(SAVEPOINT + 1, JOB))).toBe('ROLLED_BACK');
    expect(readFileSync(file, 'utf8')).toBe(`${ORIGINAL_TEXT}others\n`);
  });

  test('keeps a write just before the rollback that changes neither the size nor the mtime', async () => {
    const [file, times] = [createOwnedFile('job/later'), createOwnedFile('times')];
    await write(JOB, file, READ_WRITE, 0, 'JOB');
    execFileSync('touch', ['-r', file, times]);
    await stallConnection();
    writeFileSync(file, 'new', { flag: 'r+' });
    execFileSync('touch', ['-r', times, file]);
    await home.request(FRAME.fence, Buffer.alloc(0));
    const outcome = await rollBack(savepointOf(SAVEPOINT, JOB));
    fuse.socket.resume();
    expect([outcome, readFileSync(file, 'utf8')]).toEqual(['CONFLICT', ORIGINAL_TEXT.replace('as ', 'new')]);
  });
});

test('keeps lines that another process appended to a file that the job created', async () => {
  const log = join(jobDir, 'new');
  await create('new');
  await write(JOB, log, READ_WRITE | APPEND, 0, 'JOB\n');
  appendFileSync(log, 'others\n');
  await awaitInvalidation(log);
  await write(JOB, log, READ_WRITE | APPEND, 0, 'JOB\n');
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('CONFLICT');
  expect(readFileSync(log, 'utf8')).toBe('JOB\nothers\nJOB\n');
});

test('keeps a file that the job created, another process wrote and the job overwrote', async () => {
  const file = join(jobDir, 'made');
  await create('made');
  await write(JOB, file, READ_WRITE, 0, 'JOB');
  writeFileSync(file, 'others');
  await awaitInvalidation(file);
  await write(JOB, file, READ_WRITE, 0, 'JOB');
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('CONFLICT');
  expect(readFileSync(file, 'utf8')).toBe('JOBers');
});

test('keeps data that another process wrote after the job had migrated away', async () => {
  const file = createOwnedFile('job/config');
  await write(JOB, file, READ_WRITE, 0, 'JOB');
  const left = Date.now();
  appendFileSync(file, 'others\n');
  await awaitInvalidation(file);
  expect(await rollBack(savepointOf(SAVEPOINT, JOB), left)).toBe('CONFLICT');
  expect(readFileSync(file, 'utf8')).toBe(`${ORIGINAL_TEXT.replace('as ', 'JOB')}others\n`);
});

test('rolls nothing back if a change cannot be attributed to a process tree', async () => {
  const files = ['one', 'two'].map((name) => createOwnedFile(join('job', name)));
  for (const [index, file] of files.entries())
    await write(index === 0 ? JOB : UNKNOWN, file, READ_WRITE, 0, 'JOB');
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('LOG_INCOMPLETE');
  for (const file of files) expect(readFileSync(file, 'utf8')).toBe(ORIGINAL_TEXT.replace('as ', 'JOB'));
});

test('rolls back one of two failed process trees even if the other tree has a conflict', async () => {
  const [jobFile, touched] = [createOwnedFile('job/of-job'), createOwnedFile('job/of-other')];
  await setSavepoint(SAVEPOINT + 1, OTHER);
  await write(JOB, jobFile, READ_WRITE, 0, 'JOB');
  await write(OTHER, touched, READ_WRITE, 0, 'TWO');
  appendFileSync(touched, 'others\n');
  await awaitInvalidation(touched);
  await home.request(FRAME.fence, Buffer.alloc(0));
  expect(await requestRollback(savepointOf(SAVEPOINT + 1, OTHER))).toEqual({
    outcome: 'CONFLICT',
    path: touched,
  });
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('ROLLED_BACK');
  expect(readFileSync(jobFile, 'utf8')).toBe(ORIGINAL_TEXT);
  expect(readFileSync(touched, 'utf8')).toBe(`${ORIGINAL_TEXT.replace('as ', 'TWO')}others\n`);
});

test('does not report a complete rollback for a process tree without a savepoint', async () => {
  await write(OTHER, createOwnedFile('job/unmarked'), READ_WRITE, 0, 'TWO');
  expect(await rollBack(savepointOf(SAVEPOINT, OTHER))).toBe('LOG_INCOMPLETE');
});

test('replies with the newer savepoint when asked to set an older savepoint', async () => {
  expect(decodeControl('LatestSavepoint', await setSavepoint(SAVEPOINT + 2)).savepoint).toBe(SAVEPOINT + 2);
  expect(decodeControl('LatestSavepoint', await setSavepoint(SAVEPOINT + 1)).savepoint).toBe(SAVEPOINT + 2);
});

test.each([0, APPEND])(
  'does not truncate a file whose node ID was sent with a write to another file (flags %i)',
  async (flag) => {
    const [thesis, jobFile] = [createOwnedFile('thesis'), createOwnedFile('job/empty')];
    truncateSync(jobFile);
    const claimedNode = await fuse.lookupPath(thesis);
    expect(
      await write(JOB, jobFile, READ_WRITE | flag, 0, '-'.repeat(ORIGINAL_TEXT.length), claimedNode),
    ).toBe(0);
    expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('ROLLED_BACK');
    expect([thesis, jobFile].map((file) => readFileSync(file, 'utf8'))).toEqual([ORIGINAL_TEXT, '']);
  },
);

test('keeps a file that another process has moved and then changed', async () => {
  const [file, folder] = [createOwnedFile('job/moved'), join(scratch.path, 'kept')];
  expect(await write(JOB, file, READ_WRITE, 0, 'JOB')).toBe(0);
  mkdirSync(folder);
  renameSync(file, join(folder, 'moved'));
  appendFileSync(join(folder, 'moved'), 'others\n');
  await fuse.lookupPath(jobDir);
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('CONFLICT');
  expect(readFileSync(join(folder, 'moved'), 'utf8')).toBe(`${ORIGINAL_TEXT.replace('as ', 'JOB')}others\n`);
});

test("skips the rollback of all the job's overwrites if another process has replaced one of the files", async () => {
  const [config, data] = [createOwnedFile('job/replaced'), createOwnedFile('job/data')];
  for (const file of [config, data]) await write(JOB, file, READ_WRITE, 0, 'JOB');
  renameSync(createOwnedFile('job/edited'), config);
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('CONFLICT');
  expect([config, data].map((file) => readFileSync(file, 'utf8'))).toEqual([
    ORIGINAL_TEXT,
    ORIGINAL_TEXT.replace('as ', 'JOB'),
  ]);
});

test('reports appended lines as not rolled back if another process copied them into a replacement file', async () => {
  const log = createOwnedFile('job/rewritten');
  expect(await write(JOB, log, READ_WRITE | APPEND, 0, 'JOB\n')).toBe(0);
  const edited = createOwnedFile('job/edited');
  writeFileSync(edited, readFileSync(log));
  renameSync(edited, log);
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).toBe('CONFLICT');
  expect(readFileSync(log, 'utf8')).toBe(`${ORIGINAL_TEXT}JOB\n`);
});

test('keeps the changes of other processes when the fanotify queue overflows', async () => {
  const file = createOwnedFile('job/changed');
  expect(await write(JOB, file, READ_WRITE, 0, 'JOB')).toBe(0);
  const maxQueuedEvents = Number(readFileSync('/proc/sys/fs/fanotify/max_queued_events', 'utf8'));
  const signalHome = (signal: NodeJS.Signals): void =>
    home.pids().forEach((pid) => process.kill(Number(pid), signal));
  signalHome('SIGSTOP');
  for (let number = 0; number <= 2 * maxQueuedEvents; number++) writeFileSync(join(jobDir, `${number}`), '');
  appendFileSync(file, 'others\n');
  signalHome('SIGCONT');
  await awaitInvalidation(file);
  expect(await rollBack(savepointOf(SAVEPOINT, JOB))).not.toBe('ROLLED_BACK');
  expect(readFileSync(file, 'utf8')).toBe(`${ORIGINAL_TEXT.replace('as ', 'JOB')}others\n`);
});
