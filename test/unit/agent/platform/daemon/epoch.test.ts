// The number of an agent's run grows at each start, whatever the clock does.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { nextEpoch } from '../../../../../agent/platform/daemon/epoch';

const directory = mkdtempSync(join(tmpdir(), 'krg-epoch-'));
afterAll(() => rmSync(directory, { recursive: true }));

test('the number of a run follows the clock, and goes on growing when that is set back or stands still', () => {
  expect(nextEpoch(directory, 1000.7)).toBe(1000);
  expect(nextEpoch(directory, 1000.9)).toBe(1001);
  expect(nextEpoch(directory, 5)).toBe(1002);
  expect(nextEpoch(directory, 2000)).toBe(2000);
});
