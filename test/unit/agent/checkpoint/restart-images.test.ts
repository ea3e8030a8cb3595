// Tests the temporary copy of a checkpoint's images. A restart consumes the copy, so that the checkpoint
// stays intact.
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { copyImages } from '../../../../agent/checkpoint/restart-images';
import { NATIVE_DIRECTORY } from '../../../helpers/cluster-port';

const acceptSource = (): Promise<undefined> => Promise.resolve(undefined);

let tempDir: string;
let checkpointDir: string;
beforeEach(() => {
  tempDir = mkdtempSync(join(tmpdir(), 'krg-checkpoints-'));
  checkpointDir = join(tempDir, 'v1');
  mkdirSync(checkpointDir);
  writeFileSync(join(checkpointDir, 'pages-1.img'), 'memory');
  writeFileSync(join(checkpointDir, 'files.img'), 'files');
});
afterEach(() => rmSync(tempDir, { recursive: true, force: true }));

test('creates the copy in a root-only directory, hard-links the memory and copies the other images', async () => {
  const copy = await copyImages(NATIVE_DIRECTORY, checkpointDir, 'root', acceptSource);
  if (!copy.ok) throw new Error(copy.error.message);
  expect(statSync(dirname(copy.value)).mode & 0o777).toBe(0o700);
  const inodes = (name: string): number[] =>
    [checkpointDir, copy.value].map((path) => statSync(join(path, name)).ino);
  expect(new Set(inodes('pages-1.img')).size).toBe(1);
  expect(new Set(inodes('files.img')).size).toBe(2);
  expect(readFileSync(join(copy.value, 'files.img'), 'utf8')).toBe('files');
});

test('removes a partial copy after a failure', async () => {
  writeFileSync(join(checkpointDir, 'remap-fpath.img'), 'this is no image');
  await expect(copyImages(NATIVE_DIRECTORY, checkpointDir, 'root', acceptSource)).rejects.toThrow();
  expect(readdirSync(tempDir)).toEqual(['v1']);
});
