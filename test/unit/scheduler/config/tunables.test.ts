// The settings of the scheduler as text.
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';
import {
  autoModeRows,
  tunableRows,
  dropInvalidSettings,
  withSetting,
  type Settings,
} from '../../../../scheduler/config/tunables';

const NO_SETTINGS: Settings = { options: {} };

function applySettings(settings: Settings, ...changes: readonly string[]): Settings {
  return changes.reduce((before, change) => {
    const [name = '', value = ''] = change.split('=');
    const result = withSetting(before, name, value);
    if (!result.ok) throw new Error(result.error.message);
    return result.value;
  }, settings);
}

test('every knob takes its default back, and its own default as a value', () => {
  for (const { name, value, defaultValue } of tunableRows(DEFAULT_POLICY)) {
    expect(value).toBe(defaultValue);
    expect(applySettings(NO_SETTINGS, `${name}=${defaultValue}`, `${name}=default`)).toEqual(NO_SETTINGS);
  }
});

test('settings add up, and are shown by the values in force', () => {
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

test('what moves by itself is set for all, for a user and for a group', () => {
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
  ['automatic', 'always', 'automatic is "always"; wanted everything, sessions, opt-in or default'],
  ['automatic-user-', 'opt-in', 'there is no knob "automatic-user-"; krgadm scheduler show lists them'],
  ['policy', 'best', 'there is no policy "best"; wanted balance, mosix, round-robin or none'],
  [
    'speed',
    '0',
    'speed is "0"; wanted a number above 0 and up to 1000, 1 being the standard node, or default',
  ],
  ['speed', '', 'speed is ""; wanted a number above 0 and up to 1000, 1 being the standard node, or default'],
  ['reservation-ms', '999', 'reservation-ms is "999"; wanted a number from 1000 to 60000, or default'],
  [
    'migration-attempts',
    '1.5',
    'migration-attempts is "1.5"; wanted a whole number from 1 to 16, or default',
  ],
  [
    'migration-attempts',
    '0x3',
    'migration-attempts is "0x3"; wanted a whole number from 1 to 16, or default',
  ],
  ['pull', 'yes', 'pull is "yes"; wanted on, off or default'],
  ['strict-hysteresis', 'off', 'there is no knob "strict-hysteresis"; krgadm scheduler show lists them'],
  ['migrationAttempts', '3', 'there is no knob "migrationAttempts"; krgadm scheduler show lists them'],
])('%s=%s is refused in one sentence', (name, value, message) => {
  expect(withSetting(NO_SETTINGS, name, value)).toEqual({ ok: false, error: { kind: 'bad-input', message } });
});
