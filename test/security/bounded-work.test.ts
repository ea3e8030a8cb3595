// Tests that large directories, cells and images neither block the agent nor fill its disk. Needs no lab.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { imageOf } from '../../agent/platform/criu/image-format';
import { renameGhosts } from '../../agent/platform/criu/image-ghosts';
import { removePrivateDirectory } from '../../agent/platform/daemon/private-directory';
import { layoutTable } from '../../cli/format/table';
import { eventually, scratchDirectory } from '../helpers/migration';

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

test('removes a directory with many files in the background, and frees its name immediately', async () => {
  const directory = join(scratch.path, '1.2.in');
  mkdirSync(join(directory, '1'), { recursive: true });
  for (let file = 0; file < 600; file++) writeFileSync(join(directory, '1', `${file}.img`), '');
  removePrivateDirectory(directory);
  expect([existsSync(directory), readdirSync(scratch.path).length]).toEqual([false, 1]);
  await eventually(
    () => Promise.resolve(readdirSync(scratch.path)),
    (names) => names.length === 0,
  );
}, 60_000);

test('pads no row of a table to the width of a huge cell, and keeps that cell whole', () => {
  const columns = ['ARGS', 'PID'].map((header) => ({ header, align: 'left' }) as const);
  const huge = 'x'.repeat(100_000);
  const [, first = '', second = ''] = layoutTable(columns, [
    [huge, '1'],
    ['sleep', '2'],
  ]);
  expect([first === `${huge} 1`, second.length < 300]).toEqual([true, true]);
});

test("does not fill the file system with the copy of a deleted file's image", async () => {
  const directory = join(scratch.path, 'images');
  const image = (message: number[]): Buffer =>
    imageOf(Buffer.alloc(8), [{ message: Buffer.from(message), raw: Buffer.alloc(0) }]);
  mkdirSync(directory);
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', directory]);
  try {
    writeFileSync(join(directory, 'remap-fpath.img'), image([8, 1, 16, 1, 24, 1])); // file 1 is ghost 1
    // The ghost is root's, so a copy gives it another owner.
    writeFileSync(
      join(directory, 'ghost-file-1.img'),
      Buffer.concat([image([8, 0]), Buffer.alloc(600 << 10)]),
    );
    await expect(renameGhosts(directory, { uid: 1000, gid: 1000, groups: [] }, 'served')).rejects.toThrow(
      'not enough disk space',
    );
    expect(readdirSync(directory)).toHaveLength(2);
  } finally {
    execFileSync('umount', ['--lazy', directory]);
  }
});
