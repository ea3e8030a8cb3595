// Tests that a file ends up with its latest contents, whatever happens to the other background writes.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  backgroundWritesDone,
  replaceFileLater,
} from '../../../../../agent/platform/daemon/background-writes';
import { scratchDirectory } from '../../../../helpers/scratch';

const directory = scratchDirectory();
afterAll(() => directory.remove());

test('a write supersedes a write in progress, and a failed write stops no later one', async () => {
  const file = join(directory.path, 'file');
  replaceFileLater(file, 'old');
  replaceFileLater(join(directory.path, 'missing', 'file'), 'lost');
  replaceFileLater(file, 'new');
  await backgroundWritesDone();
  expect(readFileSync(file, 'utf8')).toBe('new');
});
