// Tests which appended files the home node truncates before restarting a job whose remote node has died. The
// remote node wrote the checkpoint's images and could have named any file. Truncation to the length at the
// checkpoint keeps the restarted job from appending the same data twice. Also tests the checks of a job's files
// before a restart after the home node has failed.
import {
  appendFileSync,
  closeSync,
  openSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writer } from 'protobufjs/minimal';
import { imageOf } from '../../agent/platform/criu/image-format';
import { readAppendedLengths } from '../../agent/migration/home/appended-files';
import {
  completeAppendedFiles,
  planTruncations,
  findAppendedFiles,
  findAppendedFilesRemote,
  type AppendedFile,
} from '../../agent/checkpoint/jobs/appended-files';
import { printReply } from '../helpers/fake-helper';
import { restartJob } from '../../agent/checkpoint/jobs/auto-restart';
import { collectJobFileNames, JobFileSnapshotter } from '../../agent/checkpoint/read-write-files';
import { CheckpointSource } from '../../agent/migration/home/checkpoint-source';
import { isBackupName } from '../../agent/migration/common/open-file-backups';
import { manifestOf } from '../helpers/tree-manifest';
import { storeManifest } from '../../agent/migration/common/tree-manifest';
import type { FileBackup, FileFlush, FileTruncation } from '../../agent/platform/wire/control';
import { restartArguments } from '../../agent/platform/native/restart-arguments';
import { UserFiles } from '../../agent/platform/native/user-files';
import { identifyFiles } from '../../agent/migration/preflight/file-identity';
import { ok, type FileIdentity } from '../../proto';

jest.mock('../../agent/checkpoint/jobs/accounts', () => ({
  revalidateCredentials: (_directory: string, user: unknown) => Promise.resolve({ ok: true, value: user }),
}));
jest.mock('../../agent/platform/native/restart-arguments', () => ({ restartArguments: jest.fn(() => []) }));

const WRITE_FLAGS = 0o1; // O_WRONLY
const READ_WRITE_FLAGS = 0o2; // O_RDWR
const APPEND_FLAGS = 0o2001; // O_APPEND | O_WRONLY
let tempDir: string;
let images: string;
const files = new UserFiles(join(__dirname, '../../native/build'));
const tempPath = (name: string): string => join(tempDir, name);

beforeEach(() => {
  tempDir = mkdtempSync(join(tmpdir(), 'krg-appended-'));
  images = tempPath('images');
  for (const name of ['images', 'secret']) mkdirSync(tempPath(name));
  for (const name of ['log', 'thesis', 'secret/keys']) writeFileSync(tempPath(name), 'some text');
  symlinkSync('secret', tempPath('link'));
});
afterEach(() => rmSync(tempDir, { recursive: true }));
afterAll(() => files.close());

// Encodes a CRIU file_entry that contains a reg_file_entry with the fields flags, position, name and mode.
function entryOf(name: string, flags = APPEND_FLAGS, position = 4): Buffer {
  const file = Writer.create().uint32(16).uint32(flags).uint32(24).uint32(position).uint32(50).string(name);
  file.uint32(80).uint32(0o100644);
  return Buffer.from(Writer.create().uint32(26).bytes(file.finish()).finish());
}

type Context = Parameters<typeof findAppendedFilesRemote>[0];

/**
 * Returns a fake home node, with images in which the remote node claims that the job appended to the files in
 * `names`.
 */
async function createContext(
  names: string[],
  reportedFiles: FileIdentity[],
  fileServer?: number,
): Promise<Context> {
  const entries = names.map((name) => ({ message: entryOf(tempPath(name)), raw: Buffer.alloc(0) }));
  writeFileSync(join(images, 'files.img'), imageOf(Buffer.alloc(8), entries));
  rmSync(join(images, 'tree'), { recursive: true, force: true });
  await storeManifest(images, manifestOf({ files: reportedFiles, isRoot: true }));
  const fileServers = {
    hidden: () => Promise.resolve([tempPath('secret')]),
    findServer: () => Promise.resolve({}),
  };
  const remoteTrees = { findByProcess: () => ({ record: { fileServer, node: 1 } }) };
  const table = { all: () => [], refreshChanged: () => undefined };
  return { files, fileServers, remoteTrees, table, peers: { self: { id: 1 } } } as unknown as Context;
}

/** Returns the names of the files that the home node would truncate. */
async function truncatedFiles(
  ...[names, reportedFiles, fileServer]: Parameters<typeof createContext>
): Promise<string[]> {
  const lengths = await readAppendedLengths(
    await createContext(names, reportedFiles, fileServer),
    images,
    fileServer,
  );
  return lengths.map(({ path }) => path.slice(tempDir.length + 1));
}

test('truncates only files that are identical on both nodes if the job did not use homefs', async () => {
  const identities = await identifyFiles(
    files,
    (names) => files.follow(names),
    'self',
    ['log', 'thesis'].map((name) => ({
      ...{
        path: tempPath(name),
        use: 'appended',
        procPath: tempPath(name),
        inode: statSync(tempPath(name)).ino,
      },
    })),
  );
  const reportedFiles = identities.map((file) =>
    file.path === tempPath('thesis') ? { ...file, fileSystem: 'of that host' } : file,
  );
  expect(await truncatedFiles(['log', 'thesis', 'secret/keys'], reportedFiles)).toEqual(['log']);
});

test('truncates nothing if the checkpoint has no file list and the job had no file server', async () => {
  expect(await truncatedFiles(['log'], [])).toEqual([]);
});

test('truncates files served by homefs, but no hidden file, not even through a symbolic link', async () => {
  expect(await truncatedFiles(['log', 'secret/keys', 'link/keys'], [], 1)).toEqual(['log']);
});

test("keeps data appended after the home node's reboot, which the remote job cannot have written", async () => {
  const found = await findAppendedFilesRemote(await createContext(['log'], [], 1), 7, images);
  const { ino } = statSync(tempPath('log'));
  expect(planTruncations(found, 5000)).toEqual([
    { inode: ino, sizeBytes: 4, sinceMs: 5000, path: tempPath('log') },
  ]);
});

test.each([
  [7, false],
  [8, true],
])('for job 7, a writer at home with PID %i makes the file shared: %s', async (pid, isShared) => {
  const context = await createContext(['log'], [], 1);
  const writer = { pid, outerPid: process.pid, kind: 'guest', stat: {} };
  Object.assign(context.table, { all: () => [writer], treeOf: () => [writer] });
  const log = openSync(tempPath('log'), 'a');
  const found = await findAppendedFilesRemote(context, 7, images).finally(() => closeSync(log));
  expect(found).toMatchObject([{ isShared, wasRemote: false }]);
});

test('makes a failover without homefs wait if the job appended to more files than can be truncated', async () => {
  await createContext(
    Array.from({ length: 257 }, (_, index) => `part${index}`),
    [],
  );
  const agent = { peers: { self: { id: 1 } }, remoteTrees: { get: () => undefined, all: () => [] } };
  const source = new CheckpointSource(
    agent as never,
    { before: { pid: 7 }, after: { pid: 7 } } as never,
    { directory: images, savepoints: [] } as never,
  );
  await expect(source['fenceAndRollBackFiles']('root')).rejects.toThrow('more than 256 files');
});

describe('a restart after the home node has failed', () => {
  const user = { uid: 0, gid: 0, groups: [] };
  const table = { all: () => [], refreshChanged: () => undefined };
  const home = { table, remoteTrees: { findByProcess: () => undefined }, peers: { self: { id: 1 } } };
  const scan = (name: string): AppendedFile => {
    const { ino: inode, size: sizeBytes } = statSync(tempPath(name));
    return { path: tempPath(name), inode, sizeBytes, isShared: false, wasRemote: false };
  };
  const truncationOf = (name: string, sizeBytes: number): FileTruncation => ({
    inode: scan(name).inode,
    sizeBytes,
    sinceMs: 5000,
    path: tempPath(name),
  });

  /** Takes a checkpoint of a job that has the files in `names` open. */
  async function checkpoint(names: string[], flags = APPEND_FLAGS, position = 0): Promise<void> {
    const entries = names.map((name) => ({
      message: entryOf(tempPath(name), flags, position),
      raw: Buffer.alloc(0),
    }));
    writeFileSync(join(images, 'files.img'), imageOf(Buffer.alloc(8), entries));
    const paths = { version: 1, images, complete: images, directory: images };
    const capacity = { maxBytes: Infinity, limitReason: '' };
    const inodes = names.map((name) => statSync(tempPath(name), { throwIfNoEntry: false })?.ino ?? 0);
    const copies = new JobFileSnapshotter({ files }, paths, capacity, () => Promise.resolve([]));
    await copies.takeSnapshot(user, collectJobFileNames(images, inodes));
    await copies.addToCheckpoint();
  }

  /** Returns the truncations that krg-restart is given, or else the notes for the user, or the refusal. */
  async function restart(appended: readonly AppendedFile[], keepsFiles = false): Promise<unknown> {
    const holder = `#!/bin/sh\n${printReply('RestartEvent', { isRunning: true })} >&3\n`;
    writeFileSync(tempPath('krg-job-streams'), holder, { mode: 0o755 });
    const agent = { config: { paths: { run: tempDir } }, nativeDirectory: tempDir, files, table };
    const result = await restartJob(
      agent as never,
      { prepare: () => Promise.resolve(ok({ images: tempPath('copy/images'), plan: {} as never })) },
      { manifest: { pid: 7, uid: 0, user, channels: [], members: [] }, directory: images } as never,
      { appended, listOtherJobsFiles: () => Promise.resolve([]), diedByMs: 5000, keepsFiles },
      { id: 'job' },
    );
    if (!result.ok) return result.error;
    const { truncations = [] } = jest.mocked(restartArguments).mock.lastCall?.[0] ?? {};
    return truncations.length > 0 ? truncations : result.value;
  }

  test('uses the size and inode of an appended file during the freeze, not those of the earlier scan', async () => {
    const scanned = [{ ...scan('log'), inode: 1, isShared: true }];
    appendFileSync(tempPath('log'), ' and more');
    await checkpoint(['log']);
    const listed = await completeAppendedFiles(home as never, 7, images, scanned);
    expect(listed).toEqual([{ ...scan('log'), isShared: true }]);
  });

  test.each([[[]], [['thesis']]])(
    'omits a file that was closed before the freeze (open: %j)',
    async (names) => {
      await checkpoint(names);
      expect(await completeAppendedFiles(home as never, 7, images, [scan('log')])).toEqual(names.map(scan));
    },
  );

  test('uses the freeze even if the home node failed before it had corrected the list', async () => {
    const scanned = [scan('log'), scan('thesis')];
    appendFileSync(tempPath('log'), ' and more');
    await checkpoint(['log']);
    expect(await restart(scanned)).toEqual([truncationOf('log', 18)]);
  });

  test('ignores an offset beyond the end of a log that was emptied before the checkpoint', async () => {
    await checkpoint(['log'], APPEND_FLAGS, 100);
    expect(await restart([scan('log')])).toEqual([truncationOf('log', 9)]);
  });

  const waitFor = (text: string): unknown =>
    expect.objectContaining({
      code: 'job-files-not-rolled-back',
      message: expect.stringContaining(text) as string,
    });

  test('takes no checkpoint unless the written files have been flushed', async () => {
    const run = jest.spyOn(files, 'runAlone').mockRejectedValueOnce(new Error('disk error'));
    await expect(checkpoint(['log'])).rejects.toThrow('disk error');
    expect(run.mock.calls[0]).toEqual([
      'flush',
      { user: expect.objectContaining({ uid: 0, gid: 0, groups: [] }) as unknown, paths: [tempPath('log')] },
    ]);
    run.mockRestore();
  });

  test.each([APPEND_FLAGS, WRITE_FLAGS])(
    'waits if a file with flags %i has shrunk, unless the files are kept',
    async (flags) => {
      await checkpoint(['thesis', 'log'], flags, 9);
      writeFileSync(tempPath('log'), 'some');
      expect(await restart([])).toEqual(waitFor(`${tempPath('log')} is shorter`));
      expect(await restart([], true)).toBe('no file was rolled back');
    },
  );

  test('flushes, lists, verifies and recreates more files than fit into one request', async () => {
    const names = Array.from({ length: 70 }, (_, index) => `part${index}`);
    for (const name of names) writeFileSync(tempPath(name), name);
    const run = jest.spyOn(files, 'runAlone');
    await checkpoint(names);
    const flushed = run.mock.calls.flatMap(([, request]) => (request as FileFlush).paths);
    run.mockRestore();
    expect(flushed).toEqual(names.map(tempPath));
    expect(await completeAppendedFiles(home as never, 7, images, [])).toEqual(names.map(scan));
    expect(await restart([])).toBe('');
    writeFileSync(tempPath('part69'), '');
    expect(await restart([])).toEqual(waitFor(`${tempPath('part69')} is shorter`));
    writeFileSync(tempPath('part69'), 'later output');
    expect(await restart([])).toEqual(waitFor(`${tempPath('part69')} was rewritten`));
    for (const name of names) rmSync(tempPath(name));
    expect(await restart([])).toBe('');
    expect(names.map((name) => readFileSync(tempPath(name), 'utf8'))).toEqual(names);
  }, 60_000);

  test('makes no further backups once they total 256 MiB, and verifies the other files by size', async () => {
    const names = Array.from({ length: 65 }, (_, index) => `part${index}`);
    for (const name of names) writeFileSync(tempPath(name), name);
    // Sparse files stand in for the backups of large files.
    const run = jest.spyOn(files, 'run').mockImplementationOnce((_name, request) => {
      const { directory } = (request as FileBackup).batch;
      writeFileSync(`${directory}/open-63`, 'part63');
      truncateSync(`${directory}/open-63`, 256 << 20);
      return Promise.resolve(Buffer.alloc(0));
    });
    await checkpoint(names).finally(() => run.mockRestore());
    expect(readdirSync(images).filter(isBackupName)).toEqual(['open-63']);
    expect(await restart([])).toBe('');
    writeFileSync(tempPath('part64'), '');
    expect(await restart([])).toEqual(waitFor(`${tempPath('part64')} is shorter`));
  }, 60_000);

  test('recreates a missing file from its backup', async () => {
    await checkpoint(['log']);
    rmSync(tempPath('log'));
    expect(await restart([])).toBe('');
    expect(scan('log').sizeBytes).toBe(9);
  });

  test('waits if a missing file was too large for a backup', async () => {
    truncateSync(tempPath('log'), 17 << 20);
    await checkpoint(['log']);
    expect(await restart([])).toBe('');
    rmSync(tempPath('log'));
    expect(await restart([])).toEqual(waitFor('is shorter'));
  });

  test.each([APPEND_FLAGS, WRITE_FLAGS])(
    'waits if a file with flags %i was rewritten, but not if the file has only grown',
    async (flags) => {
      const head = 'x'.repeat(100_000);
      writeFileSync(tempPath('log'), `${head}step 3`);
      await checkpoint(['thesis', 'log'], flags, scan('log').sizeBytes);
      appendFileSync(tempPath('log'), ' continues');
      expect(await restart([])).toBe('');
      writeFileSync(tempPath('log'), `${head}step 8 continues`);
      expect(await restart([])).toEqual(waitFor(`${tempPath('log')} was rewritten`));
    },
  );

  test('restarts a job that has filled a preallocated file behind its offset', async () => {
    await checkpoint(['log'], WRITE_FLAGS, 4);
    writeFileSync(tempPath('log'), 'some more');
    expect(await restart([])).toBe('');
  });

  test('leaves a changed read-write file to the rollback', async () => {
    await checkpoint(['log'], READ_WRITE_FLAGS);
    writeFileSync(tempPath('log'), 'new');
    expect(await restart([])).toBe('');
  });

  test('waits if the job appended to more files than can be truncated', async () => {
    const names = Array.from({ length: 257 }, (_, index) => `part${index}`);
    for (const name of names) writeFileSync(tempPath(name), 'some text');
    const listed = await findAppendedFilesRemote(await createContext(names, [], 1), 7, images);
    expect(listed).toHaveLength(256);
    expect(await restart(listed)).toEqual(waitFor('more than 256 files'));
    expect(await restart(listed, true)).toBe('no file was rolled back');
    await createContext(names.slice(0, 256), [], 1);
    expect(await restart(listed)).toContainEqual(truncationOf('part255', 4));
  });

  test('lists an appended file that follows many descriptors of other output files', async () => {
    const descriptor = (name: string, flags: number): object => ({
      fd: 1,
      flags,
      link: tempPath(name),
      linkCount: 1,
    });
    const open = [
      ...Array.from({ length: 300 }, () => descriptor('thesis', APPEND_FLAGS)),
      ...Array.from({ length: 300 }, (_, index) => descriptor(`part${index}`, WRITE_FLAGS)),
      descriptor('log', APPEND_FLAGS),
    ];
    const agent = {
      files: { descriptors: () => Promise.resolve({ open: [open] }) },
      table: { ...table, byOuterPid: () => undefined },
    };
    const found = await findAppendedFiles(agent as never, []);
    expect(found.map(({ path }) => path)).toContain(tempPath('log'));
    expect(found).toHaveLength(256);
  });
});
