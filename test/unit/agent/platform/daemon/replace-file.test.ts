// Tests that an atomic replacement leaves the file unchanged when the disk is full.
import { readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { replaceFile, replaceFileDurably } from '../../../../../agent/platform/daemon/replace-file';
import { scratchDirectory } from '../../../../helpers/scratch';

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

test.each([
  ['replaceFile', replaceFile, 'new'],
  ['replaceFileDurably', replaceFileDurably, 'pending'],
])('%s reports a full disk, and leaves only the old file', async (_name, replace, temporarySuffix) => {
  const file = join(scratch.path, 'record');
  writeFileSync(file, 'old');
  symlinkSync('/dev/full', `${file}.${temporarySuffix}`);
  await expect(Promise.resolve().then(() => replace(file, 'new'))).rejects.toThrow(
    `the disk with ${scratch.path} is full`,
  );
  expect([readdirSync(scratch.path), readFileSync(file, 'utf8')]).toEqual([['record'], 'old']);
});
