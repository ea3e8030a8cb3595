// Tests the limit on the socket tables that a worker thread reads. Any user can add rows to these tables.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { requireProcTable } from '../../../../../../agent/platform/linux/proc/read-text';
import { scratchDirectory } from '../../../../../helpers/scratch';

jest.mock('node:worker_threads', () => ({
  ...jest.requireActual<object>('node:worker_threads'),
  isMainThread: false,
}));

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

function readTableOf(mib: number): string {
  const path = join(scratch.path, 'netlink');
  writeFileSync(path, Buffer.alloc(mib << 20, '\n'));
  return requireProcTable(path);
}

test('a worker reads a table that is too large for the main thread', () => {
  expect(readTableOf(16)).toHaveLength(16 << 20);
});

test("a worker refuses a table that could exhaust the worker's heap", () => {
  expect(() => readTableOf(17)).toThrow('16 MiB');
});
