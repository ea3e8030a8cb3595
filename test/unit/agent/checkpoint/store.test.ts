// The directory of checkpoints: numbers, order, remains of failed ones, and what others could change.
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
import { copyImages } from '../../../../agent/checkpoint/restart-images';
import {
  allCheckpoints,
  bytesOnDisk,
  checkpointAt,
  completeImages,
  discard,
  findCheckpoint,
  FORMAT,
  keep,
  nextPlace,
  savedBytes,
  tidy,
  type Manifest,
  type Place,
} from '../../../../agent/checkpoint/store';
import { bootedMs } from '../../../../agent/linux/proc/clocks';

let base: string;
beforeEach(() => (base = mkdtempSync(join(tmpdir(), 'krg-checkpoints-'))));
afterEach(() => rmSync(base, { recursive: true, force: true }));

const manifest = (pid: number, version: number): Manifest => ({
  format: FORMAT,
  pid,
  version,
  comm: 'sleep',
  command: 'sleep 9',
  timeMs: 0,
  node: 'n1',
  uid: 0,
  user: null,
  ledTerminal: false,
  clocks: { monotonicUs: 0, boottimeUs: 0 },
  userName: 'root',
  criuVersion: '4.2',
  members: [pid],
  capabilities: '',
  channels: [],
});

async function next(pid: number): Promise<Place> {
  const place = await nextPlace(base, pid);
  if (!place.ok) throw new Error(place.error.sentence);
  return place.value;
}

async function save(pid: number): Promise<Place> {
  const place = await next(pid);
  mkdirSync(place.images);
  await completeImages(place, manifest(pid, place.version));
  await keep(place);
  await tidy(place);
  return place;
}

test('checkpoints are counted, listed in order, and found: the last one, unless another is named', async () => {
  for (const pid of [70_000, 65_700, 65_700]) await save(pid);
  expect((await allCheckpoints(base)).map(({ manifest: { pid, version } }) => [pid, version])).toEqual([
    [65_700, 1],
    [65_700, 2],
    [70_000, 1],
  ]);
  const versionOf = (found: Awaited<ReturnType<typeof findCheckpoint>>): unknown =>
    found.ok ? found.value.manifest.version : found.error.sentence;
  expect(versionOf(await findCheckpoint(base, '65700', 0))).toBe(2);
  expect(versionOf(await findCheckpoint(base, '65700', 1))).toBe(1);
  expect(versionOf(await findCheckpoint(base, '65700', 3))).toBe(
    `there is no version 3 of 65700 in ${base}; there is 1, 2`,
  );
  expect(versionOf(await findCheckpoint(base, '1', 0))).toBe(`there is no checkpoint of 1 in ${base}`);
  expect(versionOf(await checkpointAt(join(base, '65700'), 0))).toBe(2);
  expect(versionOf(await checkpointAt(join(base, '65700', 'v1'), 0))).toBe(1);
});

test('what did not become one leaves nothing, whenever that was', async () => {
  const first = await next(65_700);
  mkdirSync(first.images);
  await tidy(first);
  expect(readdirSync(base)).toEqual([]);
  const { directory } = await save(65_700);
  mkdirSync((await next(65_700)).images); // and then the node lost power
  expect((await next(65_700)).version).toBe(2);
  expect(readdirSync(join(base, '65700'))).toEqual(['v1']);
  expect(existsSync(directory)).toBe(true);
});

test('the copy that a restart reads stays, also while the next one is saved; one that was left is removed', async () => {
  const { directory } = await save(65_700);
  const copy = await copyImages(directory, null);
  const closed = copy.ok ? dirname(copy.value) : '';
  await save(65_700);
  expect(existsSync(join(closed, 'images', 'checkpoint.json'))).toBe(true);
  const leave = (): void => {
    mkdirSync(closed, { recursive: true });
    utimesSync(closed, 0, bootedMs() / 1000 - 1); // and then the node lost power
  };
  leave();
  await next(65_700);
  expect(existsSync(closed)).toBe(false);
  leave();
  await copyImages(directory, null);
  expect(existsSync(closed)).toBe(false);
});

test('a copy that was left is removed with the last save', async () => {
  const { directory } = await save(65_700);
  const closed = join(base, '65700', '.v1.restart-x');
  mkdirSync(closed);
  utimesSync(closed, 0, bootedMs() / 1000 - 1);
  await discard(directory);
  expect(readdirSync(base)).toEqual([]);
});

test('a directory that others could have changed is no checkpoint', async () => {
  const { directory } = await save(65_700);
  chmodSync(directory, 0o777);
  expect(await checkpointAt(directory, 0)).toMatchObject({ ok: false, error: { kind: 'not-permitted' } });
  chmodSync(directory, 0o700);
  writeFileSync(join(directory, 'checkpoint.json'), '{');
  expect(await checkpointAt(directory, 0)).toMatchObject({ ok: false, error: { kind: 'not-found' } });
});

test("nothing is written, nor believed, below a directory that is not root's alone", async () => {
  const { directory } = await save(65_700);
  const elsewhere = join(base, 'elsewhere');
  mkdirSync(elsewhere);
  const refused = async (at: string, why: string): Promise<void> => {
    const sentence = `${why} is not root's alone: what is in it could have been changed`;
    const refusal = { ok: false, error: { kind: 'not-permitted', sentence } };
    expect(await nextPlace(at, 65_700)).toEqual(refusal);
    expect(readdirSync(elsewhere)).toEqual([]);
  };
  chownSync(base, 4711, 0);
  await refused(base, base);
  await refused(join(base, 'new'), base);
  expect(await checkpointAt(directory, 0)).toMatchObject({ ok: false, error: { kind: 'not-permitted' } });
  chownSync(base, 0, 0);
  chmodSync(base, 0o1777); // as /tmp is: what root has in it stays root's
  expect((await next(65_701)).version).toBe(1);
  mkdirSync(join(base, '65702'));
  chownSync(join(base, '65702'), 4711, 0);
  expect(await nextPlace(base, 65_702)).toMatchObject({ ok: false });
  symlinkSync(join(base, '65702'), join(base, 'link'));
  await refused(join(base, 'link'), join(base, '65702'));
  expect((await checkpointAt(directory, 0)).ok).toBe(true);
});

test('what is removed makes room', async () => {
  const [one, other] = [await save(65_700), await save(65_700)];
  const bytes = await bytesOnDisk([one]);
  expect(await savedBytes(base, 0)).toBe(bytes + (await bytesOnDisk([other])));
  expect(await savedBytes(base, 1000)).toBe(0); // root's
  await discard(other.directory);
  expect(await savedBytes(base, 0)).toBe(bytes);
  await discard(one.directory);
  expect(readdirSync(base)).toEqual([]);
});
