// Tests the compression of memory images in checkpoints.
import { randomBytes } from 'node:crypto';
import {
  linkSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  pagesFileName,
  compressMemory,
  removeCopy,
  makeDecompressedCopy,
} from '../../../../../agent/platform/criu/compressed-memory';

const LARGE_BYTES = 2 << 20;
const FILES: Readonly<Record<string, Buffer>> = {
  'pages-1.img': Buffer.alloc(LARGE_BYTES, 'much the same '),
  'pages-2.img': randomBytes(LARGE_BYTES),
  'pages-3.img': Buffer.from('little'),
  'pagemap-7.img': Buffer.alloc(LARGE_BYTES),
  '1/pages-1.img': Buffer.alloc(LARGE_BYTES, 'of an earlier round '),
};
let tempDir: string;
let checkpointDir: string;

beforeEach(() => {
  tempDir = mkdtempSync(join(tmpdir(), 'krg-packed-'));
  checkpointDir = join(tempDir, 'v1');
  mkdirSync(join(checkpointDir, '1'), { recursive: true });
  for (const [name, data] of Object.entries(FILES)) writeFileSync(join(checkpointDir, name), data);
  symlinkSync('1', join(checkpointDir, 'parent'));
});
afterEach(() => rmSync(tempDir, { recursive: true, force: true }));

test('compresses only large, compressible memory images, and restores all files in a copy', async () => {
  await compressMemory(checkpointDir);
  const names = ['pages-1.img.zst', 'pages-2.img', 'pages-3.img', 'pagemap-7.img', '1/pages-1.img.zst'];
  const found = [
    ...readdirSync(checkpointDir),
    ...readdirSync(join(checkpointDir, '1')).map((name) => `1/${name}`),
  ];
  expect(found.sort()).toEqual([...names, '1', 'parent'].sort());
  expect(['pages-1.img', 'pages-2.img'].map((name) => pagesFileName(checkpointDir, name))).toEqual(
    names.slice(0, 2),
  );
  const copy = await makeDecompressedCopy(checkpointDir);
  for (const [name, data] of Object.entries(FILES))
    expect(readFileSync(join(copy, name)).equals(data)).toBe(true);
  await removeCopy(copy);
  expect(readdirSync(tempDir)).toEqual(['v1']);
});

test('does not compress an image that is hard-linked to an earlier checkpoint', async () => {
  linkSync(join(checkpointDir, 'pages-1.img'), join(tempDir, 'earlier'));
  await compressMemory(checkpointDir);
  expect(readdirSync(checkpointDir)).toContain('pages-1.img');
});

test('reports a corrupt compressed image, and removes the partial copy', async () => {
  await compressMemory(checkpointDir);
  writeFileSync(join(checkpointDir, 'pages-1.img.zst'), 'damaged');
  await expect(makeDecompressedCopy(checkpointDir)).rejects.toThrow(
    /pages-1.img.zst could not be decompressed: /,
  );
  expect(readdirSync(tempDir)).toEqual(['v1']);
});
