// Tests the disk space checks for compressed checkpoints. Compression needs extra space temporarily, and a
// restart needs space for a much larger decompressed copy.
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { compressMemory, makeDecompressedCopy } from '../../agent/platform/criu/compressed-memory';
import { scratchDirectory } from '../helpers/scratch';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';

const MIB = 1 << 20;
const MEMORY = Buffer.alloc(30 * MIB, 'much the same ');
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

/** Mounts a new tmpfs of the given size and creates an empty checkpoint directory on it. */
function createCheckpointDisk(mebibytes: number): { readonly disk: string; readonly checkpoint: string } {
  const disk = mkdtempSync(join(scratch.path, 'disk-'));
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${mebibytes}m`, 'none', disk]);
  const checkpoint = join(disk, 'v1');
  mkdirSync(checkpoint);
  return { disk, checkpoint };
}

test('refuses one of two concurrent decompressions that would leave too little free space', async () => {
  const { disk, checkpoint } = createCheckpointDisk(130);
  writeFileSync(join(checkpoint, 'pages-1.img'), MEMORY);
  await compressMemory(NATIVE_DIRECTORY, checkpoint);
  writeFileSync(join(disk, 'others'), Buffer.alloc(20 * MIB));
  const copies = await Promise.allSettled([
    makeDecompressedCopy(NATIVE_DIRECTORY, checkpoint),
    makeDecompressedCopy(NATIVE_DIRECTORY, checkpoint),
  ]);
  const [refused, ...otherErrors] = copies.flatMap((copy) =>
    copy.status === 'rejected' ? [String(copy.reason)] : [],
  );
  expect(refused).toMatch(/pages-1.img.zst could not be decompressed: not enough disk space/);
  expect(otherErrors).toEqual([]);
  expect(readdirSync(disk)).toHaveLength(3);
});

test('skips compression when the compressed copy could fill the disk', async () => {
  const { checkpoint } = createCheckpointDisk(120);
  writeFileSync(join(checkpoint, 'pages-1.img'), MEMORY);
  await compressMemory(NATIVE_DIRECTORY, checkpoint);
  expect(readdirSync(checkpoint)).toEqual(['pages-1.img']);
});

test('decompresses memory that is mostly zeros into a sparse file', async () => {
  const { checkpoint } = createCheckpointDisk(100);
  const file = join(checkpoint, 'pages-1.img');
  writeFileSync(file, MEMORY.subarray(0, MIB));
  truncateSync(file, 200 * MIB);
  await compressMemory(NATIVE_DIRECTORY, checkpoint);
  expect(readdirSync(await makeDecompressedCopy(NATIVE_DIRECTORY, checkpoint))).toEqual(['pages-1.img']);
});
