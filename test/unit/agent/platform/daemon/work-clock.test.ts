// Tests that the budgets see the time for which a disk blocks the agent's main thread.
import fs from 'node:fs';
import { join } from 'node:path';
import { RecordStore } from '../../../../../agent/platform/daemon/record-store';
import { readWorkClockMs } from '../../../../../agent/platform/daemon/work-clock';
import { scratchDirectory } from '../../../../helpers/scratch';

const SYNC_MS = 200;
const directory = scratchDirectory();
afterAll(() => directory.remove());
afterEach(() => jest.restoreAllMocks());

test('counts the waits of a durable write for a slow disk', () => {
  const sleep = (): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, SYNC_MS);
  jest.spyOn(fs, 'fsyncSync').mockImplementation(sleep);
  const store = new RecordStore<string>(join(directory.path, 'records'), 'power');
  const startMs = readWorkClockMs();
  store.write(1, 'record');
  expect(readWorkClockMs() - startMs).toBeGreaterThan(1.9 * SYNC_MS); // the file and its directory
});
