// Tests that a record ends up with its latest contents, however background and immediate writes alternate.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { backgroundWritesDone } from '../../../../../agent/platform/daemon/background-writes';
import { RecordStore } from '../../../../../agent/platform/daemon/record-store';
import { scratchDirectory } from '../../../../helpers/scratch';

const directory = scratchDirectory();
afterAll(() => directory.remove());

const newStore = (name: string): RecordStore<string> => new RecordStore(join(directory.path, name), 'power');

test.each<[string, (store: RecordStore<string>) => void, string | undefined]>([
  ['a background write', (store) => store.writeLater(1, 'new'), 'new'],
  ['a background removal', (store) => store.writeLater(1, undefined), undefined],
  ['an immediate write', (store) => store.write(1, 'new'), 'new'],
  ['an immediate removal', (store) => store.remove(1), undefined],
])('%s supersedes a write in progress', async (name, change, expected) => {
  const store = newStore(name);
  store.writeLater(1, 'old');
  change(store);
  await backgroundWritesDone();
  expect(store.get(1)).toBe(expected);
});

test('a failed write does not stop the later writes', async () => {
  const [broken, working] = [newStore('broken'), newStore('working')];
  rmSync(join(directory.path, 'broken'), { recursive: true });
  broken.writeLater(1, 'lost');
  working.writeLater(1, 'kept');
  await backgroundWritesDone();
  expect(working.get(1)).toBe('kept');
});
