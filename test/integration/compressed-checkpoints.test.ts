// A save that was packed takes much more of the disk when it is begun again, and needs some while it is packed.
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { compressMemory, makeDecompressedCopy } from '../../agent/platform/criu/compressed-memory';
import { scratchDirectory } from '../helpers/scratch';

const MIB = 1 << 20;
const MEMORY = Buffer.alloc(30 * MIB, 'much the same ');
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

/** A save on a disk of its own that has so much room. */
function createCheckpointDisk(mebibytes: number): { readonly disk: string; readonly checkpoint: string } {
  const disk = mkdtempSync(join(scratch.path, 'disk-'));
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${mebibytes}m`, 'none', disk]);
  const checkpoint = join(disk, 'v1');
  mkdirSync(checkpoint);
  return { disk, checkpoint };
}

test('copies that are made at once leave some of the disk to others', async () => {
  const { disk, checkpoint } = createCheckpointDisk(130);
  writeFileSync(join(checkpoint, 'pages-1.img'), MEMORY);
  await compressMemory(checkpoint);
  writeFileSync(join(disk, 'others'), Buffer.alloc(20 * MIB));
  const copies = await Promise.allSettled([
    makeDecompressedCopy(checkpoint),
    makeDecompressedCopy(checkpoint),
  ]);
  const [refused, ...otherErrors] = copies.flatMap((copy) =>
    copy.status === 'rejected' ? [String(copy.reason)] : [],
  );
  expect(refused).toMatch(/pages-1.img.zst could not be decompressed: not enough disk space/);
  expect(otherErrors).toEqual([]);
  expect(readdirSync(disk)).toHaveLength(3);
});

test('memory is not packed where that could fill the disk', async () => {
  const { checkpoint } = createCheckpointDisk(120);
  writeFileSync(join(checkpoint, 'pages-1.img'), MEMORY);
  await compressMemory(checkpoint);
  expect(readdirSync(checkpoint)).toEqual(['pages-1.img']);
});

test('memory that is mostly zeros takes no more when it is begun again', async () => {
  const { checkpoint } = createCheckpointDisk(100);
  const file = join(checkpoint, 'pages-1.img');
  writeFileSync(file, MEMORY.subarray(0, MIB));
  truncateSync(file, 200 * MIB);
  await compressMemory(checkpoint);
  expect(readdirSync(await makeDecompressedCopy(checkpoint))).toEqual(['pages-1.img']);
});
