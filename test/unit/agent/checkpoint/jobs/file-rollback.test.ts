// Tests which files of a job are copied at a checkpoint. A job
// is a process tree that krg checkpoints periodically and restarts after a failure.
import { existsSync, mkdirSync, mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import {
  JobFileSnapshotter,
  type JobFileNames,
  readFileSnapshot,
  type ReadWriteSnapshot,
} from '../../../../../agent/checkpoint/read-write-files';
import { scratchDirectory } from '../../../../helpers/scratch';

const openFiles = (...rewritten: string[]): JobFileNames => ({ rewritten, written: [], inodes: [] });
const TEST_USER = { uid: 1000, gid: 1000, groups: [] };
const FILE = { mode: 0o100600, sizeBytes: 4096, mayRead: true, mayWrite: true };
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

interface Scenario {
  readonly existingFiles?: Readonly<Record<string, object>>;
  readonly maxBytes?: number;
  readonly mayWrite?: (path: string) => boolean;
  readonly run?: () => Promise<void>;
}

/**
 * Checkpoints the files of a job that has /a/base open for reading and writing, and returns the stored
 * snapshot.
 */
async function checkpointFiles({
  existingFiles = { '/a/base': {} },
  maxBytes = Infinity,
  mayWrite,
  run = () => Promise.resolve(),
}: Scenario): Promise<ReadWriteSnapshot> {
  const complete = join(mkdtempSync(join(scratch.path, 'save-')), '.v1');
  mkdirSync(complete);
  const find = async (_user: unknown, _root: string, names: string[]): Promise<unknown[]> =>
    names.map((path) => existingFiles[path] && { ...FILE, path, ...existingFiles[path] });
  const location = { version: 1, images: '', complete, directory: '' };
  const capacity = { maxBytes, limitReason: 'it is full' };
  const copies = new JobFileSnapshotter(
    { files: { find, run } } as never,
    location,
    capacity,
    async () => [],
  );
  await copies.takeSnapshot(TEST_USER, openFiles('/a/base'), mayWrite);
  await copies.addToCheckpoint();
  await expect(copies.takeSnapshot(TEST_USER, openFiles('/a/base'))).rejects.toThrow(
    'closed or already running',
  );
  return readFileSnapshot(complete);
}

test('copies a file that is open for reading and writing', async () => {
  expect(await checkpointFiles({})).toMatchObject({ copied: [{ path: '/a/base' }], skipReason: '' });
});

test.each<[string, Scenario]>([
  ["not a disk file that the job's node may write", { mayWrite: () => false }],
  [
    "not a regular file that the job's user may read and write",
    { existingFiles: { '/a/base': { path: '/home/anna/.profile' } } },
  ],
  [
    "not a regular file that the job's user may read and write",
    { existingFiles: { '/a/base': { mayWrite: false } } },
  ],
  ['not enough space for the copies: it is full', { maxBytes: 4095 }],
  ['copying failed: no disk', { run: () => Promise.reject(new Error('no disk')) }],
])('takes the checkpoint without file copies and records the reason: %s', async (why, scenario) => {
  const { copied, skipReason } = await checkpointFiles(scenario);
  expect(copied).toEqual([]);
  expect(skipReason).toContain(why);
});

test('does not copy a file whose name is not valid UTF-8', async () => {
  const location = {
    version: 1,
    images: '',
    complete: mkdtempSync(join(scratch.path, 'odd-')),
    directory: '',
  };
  const copies = new JobFileSnapshotter(
    {} as never,
    location,
    { maxBytes: Infinity, limitReason: '' },
    async () => [],
  );
  await copies.takeSnapshot(TEST_USER, openFiles('/a/\udcff'));
  await copies.addToCheckpoint();
  expect((await readFileSnapshot(location.complete)).skipReason).toContain('is not valid UTF-8');
});

test('does no file access for a job without read-write files', async () => {
  const location = { version: 1, images: '', complete: join(scratch.path, 'none'), directory: '' };
  const copies = new JobFileSnapshotter({} as never, location, { maxBytes: 0, limitReason: '' }, jest.fn());
  await copies.takeSnapshot(TEST_USER, openFiles());
  await copies.addToCheckpoint();
  expect(existsSync(location.complete)).toBe(false);
});

test('refuses a checkpoint whose escaped paths exceed 1 MiB, before any file access', async () => {
  const location = { version: 1, images: '', complete: join(scratch.path, 'long'), directory: scratch.path };
  const copies = new JobFileSnapshotter({} as never, location, { maxBytes: 0, limitReason: '' }, jest.fn());
  const written = Array.from({ length: 50 }, (_, index) => `/a/${index}${'\x01'.repeat(4000)}`);
  await expect(copies.takeSnapshot(TEST_USER, { rewritten: [], written, inodes: [] })).rejects.toMatchObject({
    refusal: { code: 'open-file-backup-failed', message: expect.stringContaining('paths') },
  });
});
