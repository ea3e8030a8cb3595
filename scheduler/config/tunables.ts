// The constants that an administrator may set (`krgadm scheduler set`), with their bounds. What only
// measurements take out, or what would break a promise, is not among them.
import { ok, legacyRefuse, type Result } from '../../proto/errors';
import {
  AUTOMATIC,
  AUTOMATIC_MODE_DESCRIPTIONS,
  AUTOMATIC_MODES,
  isAutomaticName,
  type AutomaticModes,
} from '../../proto/automatic-modes';
import { DEFAULT_POLICY, POLICY_NAMES, type PolicyConfig, type PolicyName } from './config';
import {
  ALL_OFF,
  isSwitchName,
  SWITCH_DESCRIPTIONS,
  SWITCH_NAMES,
  type NodeSwitches,
  type SwitchName,
} from './node-switches';

/**
 * One constant: bounds in its unit, which its name ends in (`ms`, `bytes`; none: a plain number), and the
 * reason for the default.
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

// `low` and `high` are where a value stops making sense, not where it stops being good.
const NUMERIC_TUNABLES: readonly Tunable[] = [
  {
    key: 'excessRunnable',
    min: 0,
    max: 1000,
    reason:
      'a node sheds from so many runnable threads above its CPUs on; with one CPU this is the 1.5 of MOSIX',
  },
  {
    key: 'stabilityMargin',
    min: 1,
    max: 100,
    reason:
      'mosix: processes a target is judged with; all: how much faster a node must be to count as faster; 130 % as in Kerrighed',
  },
  {
    key: 'noiseRunnable',
    min: 0,
    max: 1000,
    reason: 'balance: what daemons make the figures of two equal nodes differ by',
  },
  {
    key: 'nearTieRunnable',
    min: 0,
    max: 1000,
    reason: 'targets that differ by no more are equals, of which chance chooses one',
  },
  {
    key: 'minIntervalMs',
    min: 0,
    max: HOUR_MS,
    reason: 'mosix: the effect of one move must show before the next; 2 s as in Kerrighed',
  },
  {
    key: 'maxReportAgeMs',
    min: 100,
    max: MINUTE_MS,
    reason: 'older news is no ground for a move: ten times the gossip interval',
  },
  { key: 'minResidencyMs', min: 0, max: HOUR_MS, reason: 'mosix: a move must have time to pay' },
  {
    key: 'costFactor',
    min: 1,
    max: 10_000,
    reason:
      'balance: where programs are started through the scheduler a move must save so many times what it costs: it holds a CPU they could have',
  },
  {
    key: 'residencyFactor',
    min: 0,
    max: 10_000,
    reason: 'balance: after m moves a process stays so many times 2^(m-1) as long as a move costs it',
  },
  { key: 'maxResidencyMs', min: 0, max: 24 * HOUR_MS, reason: 'balance: then past moves are forgotten' },
  {
    key: 'minAgeMs',
    min: 0,
    max: HOUR_MS,
    reason: 'younger processes are left alone: most end within their first second',
  },
  {
    key: 'minFairShare',
    min: 0,
    max: 1,
    reason: 'the part of a fair share of a CPU a process must use; an idle shell is no load',
  },
  {
    key: 'memoryMargin',
    min: 1,
    max: 10,
    reason: 'memory a target must have, in units of the process: page tables, and images on their way',
  },
  { key: 'minFreeShare', min: 0, max: 0.99, reason: 'memory is short with a smaller part of it free' },
  {
    key: 'minFreeBytes',
    min: 0,
    max: 2 ** 50,
    isInteger: true,
    reason: 'memory is short with fewer bytes free',
  },
  {
    key: 'maxMemoryPressure',
    min: 0,
    max: 100,
    reason: 'memory is short when tasks waited for it in a larger part of the last ten seconds, in percent',
  },
  {
    key: 'interactiveFactor',
    min: 1,
    max: 100,
    reason: 'a node where somebody sits counts as so many times slower; 1: people are no reason',
  },
  {
    key: 'maxOutbound',
    min: 1,
    max: 64,
    isInteger: true,
    reason: 'moves out of a node at once: two big ones fill a network',
  },
  {
    key: 'maxInbound',
    min: 1,
    max: 64,
    isInteger: true,
    reason: 'moves into a node at once: two fill a network',
  },
  { key: 'reservationMs', min: 1000, max: MINUTE_MS, reason: 'how long room is held for who asked for it' },
  { key: 'migrationAttempts', min: 1, max: 16, isInteger: true, reason: 'nodes asked in a row for one move' },
  {
    key: 'placementAttempts',
    min: 1,
    max: 16,
    isInteger: true,
    reason: 'nodes asked in a row for one birth: somebody waits for it',
  },
  {
    key: 'pullIntervalMs',
    min: 100,
    max: MINUTE_MS,
    reason: 'an idle node asks for work this often, less often after refusals',
  },
  { key: 'maxPullIntervalMs', min: 100, max: HOUR_MS, reason: 'but at least this often' },
  {
    key: 'initialBackoffMs',
    min: 0,
    max: HOUR_MS,
    reason: 'the pause after a refused move, which doubles each time',
  },
  { key: 'maxBackoffMs', min: 0, max: HOUR_MS, reason: 'but is never longer' },
];

const BOOLEAN_TUNABLES: readonly Pick<Tunable, 'key' | 'reason'>[] = [
  { key: 'reserve', reason: 'balance: a node is asked for room before anything goes there' },
  { key: 'pull', reason: 'balance: a node with nothing to do asks for work' },
];

/** What was set by hand; everything else is as it comes. */
export interface Settings {
  readonly policy?: PolicyName;
  readonly speed?: number;
  readonly options: Partial<PolicyConfig>;
  /** Those that are on. */
  readonly switches?: Partial<NodeSwitches>;
  readonly automatic?: AutomaticModes;
}

/** A knob as people see it. */
export interface SettingRow {
  readonly name: string;
  readonly value: string;
  readonly defaultValue: string;
  readonly reason: string;
}

/** All knobs, with the values in force. */
export function tunableRows(policy: PolicyConfig): SettingRow[] {
  return [...NUMERIC_TUNABLES, ...BOOLEAN_TUNABLES].map(({ key, reason }) => ({
    name: toSettingName(key),
    value: formatValue(policy[key]),
    defaultValue: formatValue(DEFAULT_POLICY[key]),
    reason,
  }));
}

/** The switches of the node, as knobs. */
export function switchRows(switches: NodeSwitches): SettingRow[] {
  return SWITCH_NAMES.map((name) => ({
    name,
    value: formatValue(switches[name]),
    defaultValue: formatValue(ALL_OFF[name]),
    reason: `on: ${SWITCH_DESCRIPTIONS[name]}`,
  }));
}

/** What moves by itself unasked, as knobs: for all, then for those of whom something else was said. */
export function autoModeRows({ [AUTOMATIC]: defaultMode = 'opt-in', ...rest }: AutomaticModes): SettingRow[] {
  return Object.entries({ [AUTOMATIC]: defaultMode, ...rest }).map(([name, mode]) => ({
    name,
    value: mode,
    defaultValue: name === AUTOMATIC ? 'opt-in' : defaultMode,
    reason: AUTOMATIC_MODE_DESCRIPTIONS[mode],
  }));
}

/**
 * The settings after one more: `policy`, `speed`, `automatic`, a switch of the node or a knob; `default` takes it back.
 * Refuses with `bad-input` and one sentence that says what would be right.
 */
export function withSetting(settings: Settings, name: string, text: string): Result<Settings> {
  if (name === 'policy') return withPolicy(settings, text);
  if (name === 'speed') return withSpeed(settings, text);
  if (isSwitchName(name)) return withNodeSwitch(settings, name, text);
  if (isAutomaticName(name)) return withAutoMode(settings, name, text);
  const numeric = NUMERIC_TUNABLES.find(({ key }) => toSettingName(key) === name);
  const key = numeric?.key ?? BOOLEAN_TUNABLES.find((tunable) => toSettingName(tunable.key) === name)?.key;
  if (key === undefined)
    return legacyRefuse(
      'bad-input',
      `there is no knob ${JSON.stringify(name)}; krgadm scheduler show lists them`,
    );
  const { [key]: _old, ...rest } = settings.options;
  if (text === 'default') return ok({ ...settings, options: rest });
  const value = numeric === undefined ? parseOnOff(name, text) : parseTunable(numeric, text);
  return value.ok ? ok({ ...settings, options: { ...rest, [key]: value.value } }) : value;
}

/**
 * Settings that another version may have kept, without what this one does not know or take; `dropped` are the
 * names of that.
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
    return legacyRefuse(
      'bad-input',
      `there is no policy ${JSON.stringify(text)}; wanted ${POLICY_NAMES.slice(0, -1).join(', ')} or ${POLICY_NAMES[POLICY_NAMES.length - 1] ?? ''}`,
    );
  return ok({ ...rest, policy });
}

function withSpeed({ speed: _old, ...rest }: Settings, text: string): Result<Settings> {
  if (text === 'default') return ok(rest);
  const speed = parseDecimal(text);
  return speed > 0 && speed <= 1000
    ? ok({ ...rest, speed })
    : legacyRefuse(
        'bad-input',
        `speed is ${JSON.stringify(text)}; wanted a number above 0 and up to 1000, 1 being the standard node, or default`,
      );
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
  const mode = AUTOMATIC_MODES.find((candidate) => candidate === text);
  return mode === undefined
    ? legacyRefuse(
        'bad-input',
        `${name} is ${JSON.stringify(text)}; wanted ${AUTOMATIC_MODES.join(', ')} or default`,
      )
    : ok({ ...settings, automatic: { ...rest, [name]: mode } });
}

function parseTunable({ key, min, max, isInteger }: Tunable, text: string): Result<number> {
  const value = parseDecimal(text);
  if (value >= min && value <= max && (isInteger !== true || Number.isInteger(value))) return ok(value);
  return legacyRefuse(
    'bad-input',
    `${toSettingName(key)} is ${JSON.stringify(text)}; wanted a ${isInteger === true ? 'whole ' : ''}number from ${min} to ${max}, or default`,
  );
}

function parseOnOff(name: string, text: string): Result<boolean> {
  if (text === 'on' || text === 'off') return ok(text === 'on');
  return legacyRefuse('bad-input', `${name} is ${JSON.stringify(text)}; wanted on, off or default`);
}

// Number() takes empty text for 0 and reads hexadecimal; people mean neither.
function parseDecimal(text: string): number {
  return /^\d+(\.\d+)?$/.test(text) ? Number(text) : NaN;
}

/** `reservationMs` is `reservation-ms` on a command line. */
function toSettingName(key: string): string {
  return key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

function formatValue(value: number | boolean): string {
  if (typeof value === 'boolean') return value ? 'on' : 'off';
  return String(value);
}
