// Tests the compression of memory images in checkpoints.
import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import {
  linkSync,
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
import {
  pagesFileName,
  compressMemory,
  removeCopy,
  makeDecompressedCopy,
} from '../../agent/platform/criu/compressed-memory';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';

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
  await compressMemory(NATIVE_DIRECTORY, checkpointDir);
  const names = ['pages-1.img.zst', 'pages-2.img', 'pages-3.img', 'pagemap-7.img', '1/pages-1.img.zst'];
  const found = [
    ...readdirSync(checkpointDir),
    ...readdirSync(join(checkpointDir, '1')).map((name) => `1/${name}`),
  ];
  expect(found.sort()).toEqual([...names, '1', 'parent'].sort());
  expect(['pages-1.img', 'pages-2.img'].map((name) => pagesFileName(checkpointDir, name))).toEqual(
    names.slice(0, 2),
  );
  const copy = await makeDecompressedCopy(NATIVE_DIRECTORY, checkpointDir);
  for (const [name, data] of Object.entries(FILES))
    expect(readFileSync(join(copy, name)).equals(data)).toBe(true);
  await removeCopy(copy);
  expect(readdirSync(tempDir)).toEqual(['v1']);
});

test('does not compress an image that is hard-linked to an earlier checkpoint', async () => {
  linkSync(join(checkpointDir, 'pages-1.img'), join(tempDir, 'earlier'));
  await compressMemory(NATIVE_DIRECTORY, checkpointDir);
  expect(readdirSync(checkpointDir)).toContain('pages-1.img');
});

test('reports a corrupt compressed image, and removes the partial copy', async () => {
  await compressMemory(NATIVE_DIRECTORY, checkpointDir);
  writeFileSync(join(checkpointDir, 'pages-1.img.zst'), 'damaged');
  await expect(makeDecompressedCopy(NATIVE_DIRECTORY, checkpointDir)).rejects.toThrow(
    /pages-1.img.zst could not be decompressed: /,
  );
  expect(readdirSync(tempDir)).toEqual(['v1']);
});

const PAGE_BYTES = 4096;
const pagesPath = (directory: string): string => join(directory, 'pages-1.img');

test.each([
  ['ends with zero pages', Buffer.alloc(3 * PAGE_BYTES)],
  ['ends with part of a zero page', Buffer.alloc(100)],
  ['ends with part of a page', Buffer.from('end')],
  ['ends with a full buffer', Buffer.alloc(0)],
])('restores an image that %s, with holes for its zero pages, as zstd(1) does', async (_, end) => {
  const pages = Array.from({ length: 1024 }, (_page, index) =>
    index % 3 === 0 ? randomBytes(PAGE_BYTES) : Buffer.alloc(PAGE_BYTES),
  );
  const memory = Buffer.concat([...pages, end]);
  writeFileSync(pagesPath(checkpointDir), memory);
  await compressMemory(NATIVE_DIRECTORY, checkpointDir);
  const copy = pagesPath(await makeDecompressedCopy(NATIVE_DIRECTORY, checkpointDir));
  expect(readFileSync(copy).equals(memory)).toBe(true);
  expect(512 * statSync(copy).blocks).toBeLessThan(memory.length / 2);
  const reference = execFileSync('zstd', ['-dc', `${pagesPath(checkpointDir)}.zst`], { maxBuffer: 8 << 20 });
  expect(reference.equals(memory)).toBe(true);
});

test('reports a compressed image that lacks its last byte', async () => {
  await compressMemory(NATIVE_DIRECTORY, checkpointDir);
  const compressed = `${pagesPath(checkpointDir)}.zst`;
  truncateSync(compressed, statSync(compressed).size - 1);
  await expect(makeDecompressedCopy(NATIVE_DIRECTORY, checkpointDir)).rejects.toThrow(
    /the input is truncated/,
  );
});

test('writes no more than the reserved space', async () => {
  await compressMemory(NATIVE_DIRECTORY, checkpointDir);
  const output = join(tempDir, 'output');
  const args = ['decompress', `${pagesPath(checkpointDir)}.zst`, output, String(PAGE_BYTES)];
  const { status, stderr } = spawnSync(join(NATIVE_DIRECTORY, 'krg-compress'), args, { encoding: 'utf8' });
  expect([status, stderr]).toEqual([1, 'krg-compress: cannot write the output: File too large\n']);
  expect(statSync(output).size).toBe(PAGE_BYTES);
});
