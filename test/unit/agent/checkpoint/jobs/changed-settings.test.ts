// Tests which capability record a job's root process gets at a restart.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  isOutdated,
  recordForRestart,
  writeChangedSettings,
} from '../../../../../agent/checkpoint/jobs/changed-settings';
import { defaultSets } from '../../../../../proto/capabilities';
import { encodeSets } from '../../../../../proto/capability-cgroup';

const PID = 65_700;
const recordWith = (serial: number, locked = false, filtered = false): string =>
  encodeSets(PID, defaultSets(), locked, serial, filtered);

test.each([
  ['an overtaken report', 499_999, 1, true],
  ['a later report', 500_001, 1, false],
  ['a report from the next node', 499_999, 2, false],
  ['a report from a restarted agent', 7, 1, false],
])('%s (serial %i, generation %i) is outdated: %s', (_case, serial, generation, expected) => {
  const stored = { record: recordWith(500_000), generation: 1 };
  expect(isOutdated({ record: recordWith(serial), generation }, stored)).toBe(expected);
});

test("replaces the settings of older checkpoints only, and keeps the images' seccomp flag", async () => {
  const job = mkdtempSync(join(tmpdir(), 'krg-settings-'));
  const stored = { pid: PID, capabilities: recordWith(1, false, true) };
  const restartFrom = (directory: string): string => recordForRestart(job, directory, stored);
  try {
    expect(restartFrom(`${job}/${PID}/v2`)).toBe(stored.capabilities);
    await writeChangedSettings(job, { record: recordWith(2, true), version: 2 });
    expect(restartFrom(`${job}/${PID}/v2`)).toBe(recordWith(2, true, true));
    expect(restartFrom(`/manual/${PID}/v9`)).toBe(recordWith(2, true, true));
    expect(restartFrom(`${job}/${PID}/v3`)).toBe(stored.capabilities);
  } finally {
    rmSync(job, { recursive: true });
  }
});
