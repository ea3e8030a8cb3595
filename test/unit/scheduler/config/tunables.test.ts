// Tests the parsing, validation and display of the settings that `krgadm scheduler` shows and changes.
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';
import {
  autoModeRows,
  tunableRows,
  dropInvalidSettings,
  withSetting,
  type Settings,
} from '../../../../scheduler/config/tunables';
import { refusalLike } from '../../../helpers/refusal-matchers';

const NO_SETTINGS: Settings = { options: {} };

function applySettings(settings: Settings, ...changes: readonly string[]): Settings {
  return changes.reduce((before, change) => {
    const [name = '', value = ''] = change.split('=');
    const result = withSetting(before, name, value);
    if (!result.ok) throw new Error(result.error.message);
    return result.value;
  }, settings);
}

test('accepts the default value and the word "default" for every setting', () => {
  for (const { name, value, defaultValue } of tunableRows(DEFAULT_POLICY)) {
    expect(value).toBe(defaultValue);
    expect(applySettings(NO_SETTINGS, `${name}=${defaultValue}`, `${name}=default`)).toEqual(NO_SETTINGS);
  }
});

test('accumulates settings and shows the effective values', () => {
  const settings = applySettings(
    NO_SETTINGS,
    'policy=mosix',
    'reservation-ms=2000',
    'pull=off',
    'speed=0.5',
    'noise-runnable=0.1',
  );
  expect(settings).toEqual({
    policy: 'mosix',
    speed: 0.5,
    options: { reservationMs: 2000, pull: false, noiseRunnable: 0.1 },
  });
  const shown = tunableRows({ ...DEFAULT_POLICY, ...settings.options });
  expect(shown.find(({ name }) => name === 'reservation-ms')).toMatchObject({
    value: '2000',
    defaultValue: '5000',
  });
  expect(shown.find(({ name }) => name === 'pull')).toMatchObject({ value: 'off', defaultValue: 'on' });
  expect(
    applySettings(
      settings,
      'policy=default',
      'reservation-ms=default',
      'pull=default',
      'speed=default',
      'noise-runnable=default',
    ),
  ).toEqual(NO_SETTINGS);
});

test('sets the automatic migration mode globally, per user and per group', () => {
  const settings = applySettings(
    NO_SETTINGS,
    'automatic=sessions',
    'automatic-user-anna=opt-in',
    'automatic-group-my-lab=everything',
  );
  expect(dropInvalidSettings(settings)).toEqual({ settings, droppedNames: [] });
  const shown = autoModeRows(settings.automatic ?? {});
  expect(shown.map(({ name, value, defaultValue }) => [name, value, defaultValue])).toEqual([
    ['automatic', 'sessions', 'opt-in'],
    ['automatic-user-anna', 'opt-in', 'sessions'],
    ['automatic-group-my-lab', 'everything', 'sessions'],
  ]);
  const without = applySettings(settings, 'automatic=default', 'automatic-user-anna=default');
  expect(without.automatic).toEqual({ 'automatic-group-my-lab': 'everything' });
});

test.each([
  [
    'automatic',
    'always',
    refusalLike('invalid-scheduler-choice', '"always"', 'automatic', 'everything, sessions, opt-in'),
  ],
  ['automatic-user-', 'opt-in', refusalLike('unknown-scheduler-setting', '"automatic-user-"')],
  [
    'policy',
    'best',
    refusalLike('invalid-scheduler-choice', '"best"', 'policy', 'balance, mosix, round-robin, none'),
  ],
  ['speed', '0', refusalLike('invalid-node-speed', '"0"', 0, 1000)],
  ['speed', '', refusalLike('invalid-node-speed', '""', 0, 1000)],
  [
    'reservation-ms',
    '999',
    refusalLike('invalid-scheduler-number', '"999"', 'reservation-ms', 'a number', 1000, 60_000),
  ],
  [
    'migration-attempts',
    '1.5',
    refusalLike('invalid-scheduler-number', '"1.5"', 'migration-attempts', 'integer', 1, 16),
  ],
  [
    'migration-attempts',
    '0x3',
    refusalLike('invalid-scheduler-number', '"0x3"', 'migration-attempts', 'integer', 1, 16),
  ],
  ['pull', 'yes', refusalLike('invalid-scheduler-choice', '"yes"', 'pull', 'on, off')],
  ['strict-hysteresis', 'off', refusalLike('unknown-scheduler-setting', '"strict-hysteresis"')],
  ['migrationAttempts', '3', refusalLike('unknown-scheduler-setting', '"migrationAttempts"')],
])('rejects %s=%s with an explanation', (name, value, error) => {
  expect(withSetting(NO_SETTINGS, name, value)).toEqual({ ok: false, error });
});
