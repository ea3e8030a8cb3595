// The copy of a checkpoint that a restart uses up.
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { copyImages } from '../../../../agent/checkpoint/restart-images';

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

test('it lies where only root can enter, and has the memory itself and everything else anew', async () => {
  const copy = await copyImages(checkpointDir, null);
  if (!copy.ok) throw new Error(copy.error.message);
  expect(statSync(dirname(copy.value)).mode & 0o777).toBe(0o700);
  const inodes = (name: string): number[] =>
    [checkpointDir, copy.value].map((path) => statSync(join(path, name)).ino);
  expect(new Set(inodes('pages-1.img')).size).toBe(1);
  expect(new Set(inodes('files.img')).size).toBe(2);
  expect(readFileSync(join(copy.value, 'files.img'), 'utf8')).toBe('files');
});

test('nothing is left of one that fails', async () => {
  writeFileSync(join(checkpointDir, 'remap-fpath.img'), 'this is no image');
  await expect(copyImages(checkpointDir, null)).rejects.toThrow();
  expect(readdirSync(tempDir)).toEqual(['v1']);
});
