// Parses, validates and lists the scheduler settings that an administrator can change with `krgadm scheduler
// set`. The list omits options that exist only for measurements, and options that could break a guarantee.
// config.ts documents each setting, and agent/scheduling/balancing/scheduler-settings.ts stores the values.
import { ok, refuse, type Result } from '../../proto/errors';
import {
  AUTOMATIC,
  AUTOMATIC_MODE_DESCRIPTIONS,
  AUTOMATIC_MODES,
  isAutomaticName,
  type AutomaticModes,
} from '../../proto/automatic-modes';
import { DEFAULT_POLICY, POLICY_NAMES, type PolicyConfig, type PolicyName } from './config';
import { currentSettingName, FORMER_MODES } from './former-settings';
import {
  ALL_OFF,
  isSwitchName,
  SWITCH_DESCRIPTIONS,
  SWITCH_NAMES,
  type NodeSwitches,
  type SwitchName,
} from './node-switches';

/**
 * A numeric setting. `min` and `max` are inclusive, in the unit that ends the key (`Ms` or `Bytes`; otherwise
 * a plain number). `reason` explains the default to the user.
 */
interface Tunable {
  readonly key: keyof PolicyConfig;
  readonly min: number;
  readonly max: number;
  readonly isInteger?: boolean;
  readonly reason: string;
}

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const MAX_SPEED = 1000;

// `min` and `max` mark where a value becomes meaningless. They are not a recommended range.
const NUMERIC_TUNABLES: readonly Tunable[] = [
  {
    key: 'excessRunnable',
    min: 0,
    max: 1000,
    reason:
      'runnable threads above the CPU count at which a node sheds load (with one CPU, the 1.5 of MOSIX)',
  },
  {
    key: 'stabilityMargin',
    min: 1,
    max: 100,
    reason:
      'mosix: load added to a target before comparing; all: speed ratio at which a node counts as faster (130 % as in Kerrighed)',
  },
  {
    key: 'noiseRunnable',
    min: 0,
    max: 1000,
    reason: 'balance: load difference between nodes that is ignored as background noise',
  },
  {
    key: 'nearTieRunnable',
    min: 0,
    max: 1000,
    reason: 'load difference within which targets tie; ties are broken at random',
  },
  {
    key: 'minIntervalMs',
    min: 0,
    max: HOUR_MS,
    reason: 'mosix: minimum time between migrations, so that the load can settle (2 s as in Kerrighed)',
  },
  {
    key: 'maxReportAgeMs',
    min: 100,
    max: MINUTE_MS,
    reason: 'maximum age of a load report used for a migration (ten gossip intervals)',
  },
  {
    key: 'minResidencyMs',
    min: 0,
    max: HOUR_MS,
    reason: 'mosix: minimum time on a node before a process migrates again',
  },
  {
    key: 'costFactor',
    min: 1,
    max: 10_000,
    reason:
      'balance: minimum ratio of time saved to migration cost while new programs are being placed and compete for free CPUs',
  },
  {
    key: 'residencyFactor',
    min: 0,
    max: 10_000,
    reason: 'balance: after m migrations, a process stays for this factor * 2^(m-1) * its migration cost',
  },
  {
    key: 'maxResidencyMs',
    min: 0,
    max: 24 * HOUR_MS,
    reason: 'balance: upper limit of the time that a process must stay on a node',
  },
  {
    key: 'minAgeMs',
    min: 0,
    max: HOUR_MS,
    reason: 'minimum age of a process before it migrates; most processes exit within a second',
  },
  {
    key: 'minFairShare',
    min: 0,
    max: 1,
    reason: 'fraction of its fair CPU share that a process must use to migrate; excludes idle processes',
  },
  {
    key: 'memoryMargin',
    min: 1,
    max: 10,
    reason:
      'free memory that a target needs, as a multiple of the process size; covers page tables and images',
  },
  {
    key: 'minFreeShare',
    min: 0,
    max: 0.99,
    reason: 'a node is short of memory below this fraction of free memory',
  },
  {
    key: 'minFreeBytes',
    min: 0,
    max: 2 ** 50,
    isInteger: true,
    reason: 'a node is short of memory below this number of free bytes',
  },
  {
    key: 'maxMemoryPressure',
    min: 0,
    max: 100,
    reason: 'a node is short of memory above this memory pressure (percent of the last 10 s spent stalled)',
  },
  {
    key: 'interactiveFactor',
    min: 1,
    max: 100,
    reason: 'a node with an interactive user counts as this many times slower; 1 ignores users',
  },
  {
    key: 'maxOutbound',
    min: 1,
    max: 64,
    isInteger: true,
    reason: 'maximum concurrent outgoing migrations; two large ones saturate a network link',
  },
  {
    key: 'maxInbound',
    min: 1,
    max: 64,
    isInteger: true,
    reason: 'maximum concurrent incoming migrations; two large ones saturate a network link',
  },
  { key: 'reservationMs', min: 1000, max: MINUTE_MS, reason: 'time until an unused reservation expires' },
  {
    key: 'migrationAttempts',
    min: 1,
    max: 16,
    isInteger: true,
    reason: 'maximum number of nodes tried for one migration',
  },
  {
    key: 'placementAttempts',
    min: 1,
    max: 16,
    isInteger: true,
    reason: 'maximum number of nodes tried for one placement; each attempt delays the launch',
  },
  {
    key: 'pullIntervalMs',
    min: 100,
    max: MINUTE_MS,
    reason: 'interval between the work-stealing requests of an idle node; grows after refusals',
  },
  { key: 'maxPullIntervalMs', min: 100, max: HOUR_MS, reason: 'upper limit of the work-stealing interval' },
  {
    key: 'initialBackoffMs',
    min: 0,
    max: HOUR_MS,
    reason: 'delay after a refused migration; doubles with each refusal',
  },
  { key: 'maxBackoffMs', min: 0, max: HOUR_MS, reason: 'upper limit of the delay after a refused migration' },
];

const BOOLEAN_TUNABLES: readonly Pick<Tunable, 'key' | 'reason'>[] = [
  { key: 'reserve', reason: 'balance: reserve capacity on the target before a migration or launch' },
  { key: 'pull', reason: 'balance: idle nodes request work from busy nodes (work stealing)' },
];

/** The administrator's overrides. A setting that is absent keeps its default. */
export interface Settings {
  readonly policy?: PolicyName;
  readonly speed?: number;
  readonly options: Partial<PolicyConfig>;
  /** The node switches (per-node flags such as `stay`; see SWITCH_DESCRIPTIONS) that are on. */
  readonly switches?: Partial<NodeSwitches>;
  readonly automatic?: AutomaticModes;
}

/** One row of the table that `krgadm scheduler` prints. */
export interface SettingRow {
  readonly name: string;
  readonly value: string;
  readonly defaultValue: string;
  readonly reason: string;
}

/** Returns a row for each tunable, with its current value. */
export function tunableRows(policy: PolicyConfig): SettingRow[] {
  return [...NUMERIC_TUNABLES, ...BOOLEAN_TUNABLES].map(({ key, reason }) => ({
    name: toSettingName(key),
    value: formatValue(policy[key]),
    defaultValue: formatValue(DEFAULT_POLICY[key]),
    reason,
  }));
}

/** Returns a row for each node switch. */
export function switchRows(switches: NodeSwitches): SettingRow[] {
  return SWITCH_NAMES.map((name) => ({
    name,
    value: formatValue(switches[name]),
    defaultValue: formatValue(ALL_OFF[name]),
    reason: `on: ${SWITCH_DESCRIPTIONS[name]}`,
  }));
}

/**
 * Returns the rows for the automatic migration mode: first the general mode, then the overrides for users and
 * groups.
 */
export function autoModeRows({ [AUTOMATIC]: defaultMode = 'opt-in', ...rest }: AutomaticModes): SettingRow[] {
  return Object.entries({ [AUTOMATIC]: defaultMode, ...rest }).map(([name, mode]) => ({
    name,
    value: mode,
    defaultValue: name === AUTOMATIC ? 'opt-in' : defaultMode,
    reason: AUTOMATIC_MODE_DESCRIPTIONS[mode],
  }));
}

/**
 * Returns the settings with one value changed.
 *
 * @param name `policy`, `speed`, an `automatic` setting, a node switch or a tunable
 * @param text the new value, or `default` to remove the override
 * @returns a refusal of kind `bad-input`, with a message that says what is valid, for an unknown name or an
 *   invalid value
 */
export function withSetting(settings: Settings, name: string, text: string): Result<Settings> {
  if (name === 'policy') return withPolicy(settings, text);
  if (name === 'speed') return withSpeed(settings, text);
  if (isSwitchName(name)) return withNodeSwitch(settings, name, text);
  if (isAutomaticName(name)) return withAutoMode(settings, name, text);
  return withTunable(settings, name, text);
}

function withTunable(settings: Settings, name: string, text: string): Result<Settings> {
  const replacement = currentSettingName(name);
  if (replacement !== undefined) return refuse('scheduler-name-replaced', { name, replacement });
  const numeric = NUMERIC_TUNABLES.find(({ key }) => toSettingName(key) === name);
  const key = numeric?.key ?? BOOLEAN_TUNABLES.find((tunable) => toSettingName(tunable.key) === name)?.key;
  if (key === undefined) return refuse('unknown-scheduler-setting', { name });
  const { [key]: _old, ...rest } = settings.options;
  if (text === 'default') return ok({ ...settings, options: rest });
  const value = numeric === undefined ? parseOnOff(name, text) : parseTunable(numeric, text);
  return value.ok ? ok({ ...settings, options: { ...rest, [key]: value.value } }) : value;
}

/**
 * Validates stored settings, which may be damaged or edited by hand. Settings that this version does
 * not know or accept are removed and listed in `droppedNames`.
 */
export function dropInvalidSettings(stored: Settings): {
  readonly settings: Settings;
  readonly droppedNames: readonly string[];
} {
  const pairs: [string, unknown][] = [
    ['policy', stored.policy],
    ['speed', stored.speed],
    ...Object.entries(stored.switches ?? {}),
    ...Object.entries(stored.automatic ?? {}),
    ...Object.entries(stored.options).map(([key, value]): [string, unknown] => [toSettingName(key), value]),
  ];
  const droppedNames: string[] = [];
  const settings = pairs
    .filter(([, value]) => value !== undefined)
    .reduce<Settings>(
      (before, [name, value]) => {
        const after = withSetting(
          before,
          name,
          typeof value === 'boolean' ? formatValue(value) : String(value),
        );
        if (!after.ok) droppedNames.push(name);
        return after.ok ? after.value : before;
      },
      { options: {} },
    );
  return { settings, droppedNames };
}

function withPolicy({ policy: _old, ...rest }: Settings, text: string): Result<Settings> {
  if (text === 'default') return ok(rest);
  const policy = POLICY_NAMES.find((candidate) => candidate === text);
  if (policy === undefined)
    return refuse('invalid-scheduler-choice', { name: 'policy', text, choices: POLICY_NAMES });
  return ok({ ...rest, policy });
}

function withSpeed({ speed: _old, ...rest }: Settings, text: string): Result<Settings> {
  if (text === 'default') return ok(rest);
  const speed = parseDecimal(text);
  return speed > 0 && speed <= MAX_SPEED
    ? ok({ ...rest, speed })
    : refuse('invalid-node-speed', { text, max: MAX_SPEED });
}

function withNodeSwitch(settings: Settings, name: SwitchName, text: string): Result<Settings> {
  const isOn = parseOnOff(name, text === 'default' ? 'off' : text);
  if (!isOn.ok) return isOn;
  const { [name]: _old, ...rest } = settings.switches ?? {};
  return ok({ ...settings, switches: isOn.value ? { ...rest, [name]: true } : rest });
}

function withAutoMode(settings: Settings, name: string, text: string): Result<Settings> {
  const { [name]: _old, ...rest } = settings.automatic ?? {};
  if (text === 'default') return ok({ ...settings, automatic: rest });
  const replacement = FORMER_MODES.get(text);
  if (replacement !== undefined) return refuse('scheduler-name-replaced', { name: text, replacement });
  const mode = AUTOMATIC_MODES.find((candidate) => candidate === text);
  return mode === undefined
    ? refuse('invalid-scheduler-choice', { name, text, choices: AUTOMATIC_MODES })
    : ok({ ...settings, automatic: { ...rest, [name]: mode } });
}

function parseTunable({ key, min, max, isInteger = false }: Tunable, text: string): Result<number> {
  const value = parseDecimal(text);
  if (value >= min && value <= max && (!isInteger || Number.isInteger(value))) return ok(value);
  return refuse('invalid-scheduler-number', { name: toSettingName(key), text, min, max, isInteger });
}

function parseOnOff(name: string, text: string): Result<boolean> {
  if (text === 'on' || text === 'off') return ok(text === 'on');
  return refuse('invalid-scheduler-choice', { name, text, choices: ['on', 'off'] });
}

// Number() would read empty text as 0 and accept hexadecimal, and a user intends neither.
function parseDecimal(text: string): number {
  return /^\d+(\.\d+)?$/.test(text) ? Number(text) : NaN;
}

/** Converts a key such as `reservationMs` to its command-line name, `reservation-ms`. */
export function toSettingName(key: string): string {
  return key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

function formatValue(value: number | boolean): string {
  if (typeof value === 'boolean') return value ? 'on' : 'off';
  return String(value);
}
