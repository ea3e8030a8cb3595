// Tests the epoch, the number that identifies a run of the agent. The epoch must increase at every start,
// regardless of the clock.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { nextEpoch } from '../../../../../agent/platform/daemon/epoch';

const directory = mkdtempSync(join(tmpdir(), 'krg-epoch-'));
afterAll(() => rmSync(directory, { recursive: true }));

test('follows the clock, and still increases if the clock stops or goes backward', () => {
  expect(nextEpoch(directory, 1000.7)).toBe(1000);
  expect(nextEpoch(directory, 1000.9)).toBe(1001);
  expect(nextEpoch(directory, 5)).toBe(1002);
  expect(nextEpoch(directory, 2000)).toBe(2000);
});
