// Tests the checkpoint directory: version numbers, listing order, cleanup after failed checkpoints, and the
// rejection of directories that other users could have modified.
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { copyImages } from '../../agent/checkpoint/restart-images';
import { Restarts } from '../../agent/checkpoint/restarts';
import {
  listAllCheckpoints,
  bytesOnDisk,
  findCheckpointAt,
  completeImages,
  deleteCheckpoint,
  findCheckpoint,
  MANIFEST_FORMAT,
  commitCheckpoint,
  allocateCheckpointPaths,
  userCheckpointBytes,
  removeUnfinished,
  type Manifest,
  type CheckpointPaths,
} from '../../agent/checkpoint/store';
import { bootTimeMs } from '../../agent/platform/linux/proc/clocks';
import { refusalLike } from '../helpers/refusal-matchers';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';

const acceptSource = (): Promise<undefined> => Promise.resolve(undefined);

let tempDir: string;
beforeEach(() => (tempDir = mkdtempSync(join(tmpdir(), 'krg-checkpoints-'))));
afterEach(() => rmSync(tempDir, { recursive: true, force: true }));

const manifest = (pid: number, version: number): Manifest => ({
  format: MANIFEST_FORMAT,
  pid,
  version,
  comm: 'sleep',
  command: 'sleep 9',
  timeMs: 0,
  node: 'n1',
  uid: 0,
  ...{ user: null, isRoot: true, hardLimits: [], scheduling: [] },
  ledTerminal: false,
  clocks: { monotonicUs: 0, boottimeUs: 0 },
  userName: 'root',
  criuVersion: '4.2',
  members: [pid],
  capabilities: '',
  channels: [],
});

async function nextLocation(pid: number): Promise<CheckpointPaths> {
  const location = await allocateCheckpointPaths(tempDir, pid);
  if (!location.ok) throw new Error(location.error.message);
  return location.value;
}

async function writeCheckpoint(pid: number): Promise<CheckpointPaths> {
  const location = await nextLocation(pid);
  mkdirSync(location.images);
  await completeImages(location, manifest(pid, location.version));
  await commitCheckpoint(NATIVE_DIRECTORY, location);
  await removeUnfinished(location);
  return location;
}

test('numbers and lists checkpoints in order, and finds the latest version unless a version is given', async () => {
  for (const pid of [70_000, 65_700, 65_700]) await writeCheckpoint(pid);
  expect((await listAllCheckpoints(tempDir)).map(({ manifest: { pid, version } }) => [pid, version])).toEqual(
    [
      [65_700, 1],
      [65_700, 2],
      [70_000, 1],
    ],
  );
  const versionOf = (found: Awaited<ReturnType<typeof findCheckpoint>>): unknown =>
    found.ok ? found.value.manifest.version : found.error;
  expect(versionOf(await findCheckpoint(tempDir, '65700', 0))).toBe(2);
  expect(versionOf(await findCheckpoint(tempDir, '65700', 1))).toBe(1);
  expect(versionOf(await findCheckpoint(tempDir, '65700', 3))).toEqual(
    refusalLike('checkpoint-version-not-found', 3, 65_700, tempDir, '1, 2'),
  );
  expect(versionOf(await findCheckpoint(tempDir, '1', 0))).toEqual(
    refusalLike('checkpoint-not-found', 1, tempDir),
  );
  expect(versionOf(await findCheckpointAt(join(tempDir, '65700'), 0))).toBe(2);
  expect(versionOf(await findCheckpointAt(join(tempDir, '65700', 'v1'), 0))).toBe(1);
});

test('removes an unfinished checkpoint, also after a power failure', async () => {
  const first = await nextLocation(65_700);
  mkdirSync(first.images);
  await removeUnfinished(first);
  expect(readdirSync(tempDir)).toEqual([]);
  const { directory } = await writeCheckpoint(65_700);
  mkdirSync((await nextLocation(65_700)).images); // simulates a power failure during the checkpoint
  expect((await nextLocation(65_700)).version).toBe(2);
  expect(readdirSync(join(tempDir, '65700'))).toEqual(['v1']);
  expect(existsSync(directory)).toBe(true);
});

test('keeps the copy that a restart is using during the next checkpoint, but removes a stale copy', async () => {
  const { directory } = await writeCheckpoint(65_700);
  const copy = await copyImages(NATIVE_DIRECTORY, directory, 'root', acceptSource);
  const privateDir = copy.ok ? dirname(copy.value) : '';
  await writeCheckpoint(65_700);
  expect(existsSync(join(privateDir, 'images', 'checkpoint.json'))).toBe(true);
  const createStaleCopy = (): void => {
    mkdirSync(privateDir, { recursive: true });
    utimesSync(privateDir, 0, bootTimeMs() / 1000 - 1); // older than the last boot
  };
  createStaleCopy();
  await nextLocation(65_700);
  expect(existsSync(privateDir)).toBe(false);
  createStaleCopy();
  await copyImages(NATIVE_DIRECTORY, directory, 'root', acceptSource);
  expect(existsSync(privateDir)).toBe(false);
});

// The second removal would otherwise act on the path later, when the path may hold another user's checkpoint.
test('lets only the first of two concurrent removals find the checkpoint', async () => {
  await writeCheckpoint(65_700);
  const restarts = new Restarts({ remoteTrees: new Map() } as never, {} as never);
  const request = { pid: 65_700, version: 0, directory: tempDir };
  const replies = await Promise.all([1, 2].map(() => restarts.remove(request as never, { uid: 0 })));
  expect(replies).toMatchObject([
    { checkpoints: [{ version: 1 }] },
    { refusal: { code: 'no-own-checkpoint' } },
  ]);
});

test('removes a stale restart copy together with the last checkpoint', async () => {
  const { directory } = await writeCheckpoint(65_700);
  const privateDir = join(tempDir, '65700', '.v1.restart-x');
  mkdirSync(privateDir);
  utimesSync(privateDir, 0, bootTimeMs() / 1000 - 1);
  await deleteCheckpoint(directory);
  expect(readdirSync(tempDir)).toEqual([]);
});

test('rejects a checkpoint with a world-writable directory or a corrupt manifest', async () => {
  const { directory } = await writeCheckpoint(65_700);
  chmodSync(directory, 0o777);
  expect(await findCheckpointAt(directory, 0)).toMatchObject({ ok: false, error: { kind: 'not-permitted' } });
  chmodSync(directory, 0o700);
  writeFileSync(join(directory, 'checkpoint.json'), '{');
  expect(await findCheckpointAt(directory, 0)).toMatchObject({ ok: false, error: { kind: 'not-found' } });
});

test('neither writes nor trusts checkpoints below a directory that another user controls', async () => {
  const { directory } = await writeCheckpoint(65_700);
  const elsewhere = join(tempDir, 'elsewhere');
  mkdirSync(elsewhere);
  const expectRefused = async (path: string, unsafePath: string): Promise<void> => {
    const refusal = { ok: false, error: refusalLike('checkpoint-directory-unsafe', `${unsafePath} is`) };
    expect(await allocateCheckpointPaths(path, 65_700)).toEqual(refusal);
    expect(readdirSync(elsewhere)).toEqual([]);
  };
  chownSync(tempDir, 4711, 0);
  await expectRefused(tempDir, tempDir);
  await expectRefused(join(tempDir, 'new'), tempDir);
  expect(await findCheckpointAt(directory, 0)).toMatchObject({ ok: false, error: { kind: 'not-permitted' } });
  chownSync(tempDir, 0, 0);
  chmodSync(tempDir, 0o1777); // sticky like /tmp, so other users cannot replace root's entries
  expect((await nextLocation(65_701)).version).toBe(1);
  mkdirSync(join(tempDir, '65702'));
  chownSync(join(tempDir, '65702'), 4711, 0);
  expect(await allocateCheckpointPaths(tempDir, 65_702)).toMatchObject({ ok: false });
  symlinkSync(join(tempDir, '65702'), join(tempDir, 'link'));
  await expectRefused(join(tempDir, 'link'), join(tempDir, '65702'));
  expect((await findCheckpointAt(directory, 0)).ok).toBe(true);
});

test("frees the user's quota when a checkpoint is deleted", async () => {
  const [older, newer] = [await writeCheckpoint(65_700), await writeCheckpoint(65_700)];
  const bytes = await bytesOnDisk([older]);
  expect(await userCheckpointBytes(tempDir, 0)).toBe(bytes + (await bytesOnDisk([newer])));
  expect(await userCheckpointBytes(tempDir, 1000)).toBe(0); // both checkpoints belong to root
  await deleteCheckpoint(newer.directory);
  expect(await userCheckpointBytes(tempDir, 0)).toBe(bytes);
  await deleteCheckpoint(older.directory);
  expect(readdirSync(tempDir)).toEqual([]);
});
