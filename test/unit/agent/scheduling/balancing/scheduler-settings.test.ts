// Tests the storage of scheduler settings made with `krgadm scheduler`. The settings survive agent restarts
// and reboots, and a bad settings file never prevents the agent from starting.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Config } from '../../../../../agent/platform/config/config';
import { SchedulerSettings } from '../../../../../agent/scheduling/balancing/scheduler-settings';

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'krg-settings-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

function loadSettings(fixedOptions = {}): SchedulerSettings {
  const config = {
    paths: { lib: directory, state: '/nowhere', run: '/nowhere' },
    balance: { policy: 'balance', interactive_factor: 1.5 },
    node: { id: 1, name: 'n1' },
  };
  return new SchedulerSettings(config as Config, () => ({ speed: 1, reason: 'measured' }), fixedOptions);
}

test('restores saved settings after a restart', () => {
  const first = loadSettings();
  const changed = first.validate([
    { name: 'policy', value: 'none' },
    { name: 'migration-attempts', value: '2' },
    { name: 'pull', value: 'off' },
    { name: 'speed', value: '2.5' },
  ]);
  if (!changed.ok) throw new Error(changed.error.message);
  first.save(changed.value);
  const restarted = loadSettings();
  expect([
    restarted.policyName,
    restarted.policy.migrationAttempts,
    restarted.policy.pull,
    restarted.speed.speed,
    restarted.droppedNames,
  ]).toEqual(['none', 2, false, 2.5, []]);
});

test('drops and reports unknown or invalid stored settings, and keeps the rest', () => {
  loadSettings();
  writeFileSync(
    join(directory, 'scheduler/1.json'),
    JSON.stringify({
      policy: 'best',
      options: { migrationAttempts: 2, reserve: 'perhaps', gone: 1, reservationMs: 1 },
    }),
  );
  const { policyName, policy, droppedNames } = loadSettings();
  expect([policyName, policy.migrationAttempts, policy.reservationMs, policy.reserve]).toEqual([
    'balance',
    2,
    5000,
    true,
  ]);
  expect(droppedNames).toEqual(['policy', 'reserve', 'gone', 'reservation-ms']);
});

test('does not let a setting override an option that is fixed on the node', () => {
  const settings = loadSettings({ pull: false });
  const changed = settings.validate([
    { name: 'pull', value: 'on' },
    { name: 'migration-attempts', value: '2' },
  ]);
  if (!changed.ok) throw new Error(changed.error.message);
  settings.save(changed.value);
  expect([settings.policy.pull, settings.policy.migrationAttempts]).toEqual([false, 2]);
});

test('falls back to the defaults when the file is corrupt', () => {
  loadSettings();
  writeFileSync(join(directory, 'scheduler/1.json'), '{');
  const { policyName, droppedNames } = loadSettings();
  expect(policyName).toBe('balance');
  expect(droppedNames).toEqual([expect.stringContaining('all settings') as string]);
});
