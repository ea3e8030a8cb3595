// The constants that an administrator may set (`krgadm scheduler set`), with their bounds. What only
// measurements take out, or what would break a promise, is not among them.
import { ok, legacyRefuse, type Result } from '../../proto/errors';
import {
  AUTOMATIC,
  AUTOMATIC_MEANINGS,
  AUTOMATIC_MODES,
  isAutomaticName,
  type AutomaticModes,
} from '../../proto/automatic-modes';
import { DEFAULT_POLICY, POLICY_NAMES, type PolicyConfig, type PolicyName } from './config';
import {
  ALL_OFF,
  isSwitchName,
  SWITCH_MEANINGS,
  SWITCH_NAMES,
  type NodeSwitches,
  type SwitchName,
} from './node-switches';

/**
 * One constant: bounds in its unit, which its name ends in (`ms`, `bytes`; none: a plain number), and the
 * reason for the default.
 */
interface Knob {
  readonly key: keyof PolicyConfig;
  readonly low: number;
  readonly high: number;
  readonly isWhole?: boolean;
  readonly reason: string;
}

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

// `low` and `high` are where a value stops making sense, not where it stops being good.
const NUMBERS: readonly Knob[] = [
  {
    key: 'excessRunnable',
    low: 0,
    high: 1000,
    reason:
      'a node sheds from so many runnable threads above its CPUs on; with one CPU this is the 1.5 of MOSIX',
  },
  {
    key: 'stabilityMargin',
    low: 1,
    high: 100,
    reason:
      'mosix: processes a target is judged with; all: how much faster a node must be to count as faster; 130 % as in Kerrighed',
  },
  {
    key: 'noiseRunnable',
    low: 0,
    high: 1000,
    reason: 'balance: what daemons make the figures of two equal nodes differ by',
  },
  {
    key: 'nearTieRunnable',
    low: 0,
    high: 1000,
    reason: 'targets that differ by no more are equals, of which chance chooses one',
  },
  {
    key: 'minIntervalMs',
    low: 0,
    high: HOUR_MS,
    reason: 'mosix: the effect of one move must show before the next; 2 s as in Kerrighed',
  },
  {
    key: 'freshForMs',
    low: 100,
    high: MINUTE_MS,
    reason: 'older news is no ground for a move: ten times the gossip interval',
  },
  { key: 'minResidencyMs', low: 0, high: HOUR_MS, reason: 'mosix: a move must have time to pay' },
  {
    key: 'costFactor',
    low: 1,
    high: 10_000,
    reason:
      'balance: where programs are started through the scheduler a move must save so many times what it costs: it holds a CPU they could have',
  },
  {
    key: 'residencyFactor',
    low: 0,
    high: 10_000,
    reason: 'balance: after m moves a process stays so many times 2^(m-1) as long as a move costs it',
  },
  { key: 'forgetMovesMs', low: 0, high: 24 * HOUR_MS, reason: 'balance: then past moves are forgotten' },
  {
    key: 'minAgeMs',
    low: 0,
    high: HOUR_MS,
    reason: 'younger processes are left alone: most end within their first second',
  },
  {
    key: 'minFairShare',
    low: 0,
    high: 1,
    reason: 'the part of a fair share of a CPU a process must use; an idle shell is no load',
  },
  {
    key: 'memoryMargin',
    low: 1,
    high: 10,
    reason: 'memory a target must have, in units of the process: page tables, and images on their way',
  },
  { key: 'leastFreeShare', low: 0, high: 0.99, reason: 'memory is short with a smaller part of it free' },
  {
    key: 'leastFreeBytes',
    low: 0,
    high: 2 ** 50,
    isWhole: true,
    reason: 'memory is short with fewer bytes free',
  },
  {
    key: 'mostPressure',
    low: 0,
    high: 100,
    reason: 'memory is short when tasks waited for it in a larger part of the last ten seconds, in percent',
  },
  {
    key: 'personFactor',
    low: 1,
    high: 100,
    reason: 'a node where somebody sits counts as so many times slower; 1: people are no reason',
  },
  {
    key: 'maxOutbound',
    low: 1,
    high: 64,
    isWhole: true,
    reason: 'moves out of a node at once: two big ones fill a network',
  },
  {
    key: 'maxInbound',
    low: 1,
    high: 64,
    isWhole: true,
    reason: 'moves into a node at once: two fill a network',
  },
  { key: 'reservationMs', low: 1000, high: MINUTE_MS, reason: 'how long room is held for who asked for it' },
  { key: 'moveTries', low: 1, high: 16, isWhole: true, reason: 'nodes asked in a row for one move' },
  {
    key: 'birthTries',
    low: 1,
    high: 16,
    isWhole: true,
    reason: 'nodes asked in a row for one birth: somebody waits for it',
  },
  {
    key: 'pullEveryMs',
    low: 100,
    high: MINUTE_MS,
    reason: 'an idle node asks for work this often, less often after refusals',
  },
  { key: 'longestPullMs', low: 100, high: HOUR_MS, reason: 'but at least this often' },
  {
    key: 'firstBackoffMs',
    low: 0,
    high: HOUR_MS,
    reason: 'the pause after a refused move, which doubles each time',
  },
  { key: 'longestBackoffMs', low: 0, high: HOUR_MS, reason: 'but is never longer' },
];

const SWITCHES: readonly Pick<Knob, 'key' | 'reason'>[] = [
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
export interface ShownKnob {
  readonly name: string;
  readonly value: string;
  readonly defaultValue: string;
  readonly reason: string;
}

/** All knobs, with the values in force. */
export function shownKnobs(policy: PolicyConfig): ShownKnob[] {
  return [...NUMBERS, ...SWITCHES].map(({ key, reason }) => ({
    name: nameOf(key),
    value: textOf(policy[key]),
    defaultValue: textOf(DEFAULT_POLICY[key]),
    reason,
  }));
}

/** The switches of the node, as knobs. */
export function shownSwitches(switches: NodeSwitches): ShownKnob[] {
  return SWITCH_NAMES.map((name) => ({
    name,
    value: textOf(switches[name]),
    defaultValue: textOf(ALL_OFF[name]),
    reason: `on: ${SWITCH_MEANINGS[name]}`,
  }));
}

/** What moves by itself unasked, as knobs: for all, then for those of whom something else was said. */
export function shownAutomatic({ [AUTOMATIC]: forAll = 'asked', ...others }: AutomaticModes): ShownKnob[] {
  return Object.entries({ [AUTOMATIC]: forAll, ...others }).map(([name, mode]) => ({
    name,
    value: mode,
    defaultValue: name === AUTOMATIC ? 'asked' : forAll,
    reason: AUTOMATIC_MEANINGS[mode],
  }));
}

/**
 * The settings after one more: `policy`, `speed`, `automatic`, a switch of the node or a knob; `default` takes it back.
 * Refuses with `bad-input` and one sentence that says what would be right.
 */
export function withSetting(settings: Settings, name: string, text: string): Result<Settings> {
  if (name === 'policy') return policySetting(settings, text);
  if (name === 'speed') return speedSetting(settings, text);
  if (isSwitchName(name)) return nodeSwitchSetting(settings, name, text);
  if (isAutomaticName(name)) return automaticSetting(settings, name, text);
  const known = NUMBERS.find(({ key }) => nameOf(key) === name);
  const key = known?.key ?? SWITCHES.find((one) => nameOf(one.key) === name)?.key;
  if (key === undefined)
    return legacyRefuse(
      'bad-input',
      `there is no knob ${JSON.stringify(name)}; krgadm scheduler show lists them`,
    );
  const { [key]: _old, ...others } = settings.options;
  if (text === 'default') return ok({ ...settings, options: others });
  const value = known === undefined ? switchOf(name, text) : numberOf(known, text);
  return value.ok ? ok({ ...settings, options: { ...others, [key]: value.value } }) : value;
}

/**
 * Settings that another version may have kept, without what this one does not know or take; `dropped` are the
 * names of that.
 */
export function stillValid(kept: Settings): {
  readonly settings: Settings;
  readonly dropped: readonly string[];
} {
  const pairs: [string, unknown][] = [
    ['policy', kept.policy],
    ['speed', kept.speed],
    ...Object.entries(kept.switches ?? {}),
    ...Object.entries(kept.automatic ?? {}),
    ...Object.entries(kept.options).map(([key, value]): [string, unknown] => [nameOf(key), value]),
  ];
  const dropped: string[] = [];
  const settings = pairs
    .filter(([, value]) => value !== undefined)
    .reduce<Settings>(
      (before, [name, value]) => {
        const after = withSetting(before, name, typeof value === 'boolean' ? textOf(value) : String(value));
        if (!after.ok) dropped.push(name);
        return after.ok ? after.value : before;
      },
      { options: {} },
    );
  return { settings, dropped };
}

function policySetting({ policy: _old, ...others }: Settings, text: string): Result<Settings> {
  if (text === 'default') return ok(others);
  const policy = POLICY_NAMES.find((known) => known === text);
  if (policy === undefined)
    return legacyRefuse(
      'bad-input',
      `there is no policy ${JSON.stringify(text)}; wanted ${POLICY_NAMES.slice(0, -1).join(', ')} or ${POLICY_NAMES[POLICY_NAMES.length - 1] ?? ''}`,
    );
  return ok({ ...others, policy });
}

function speedSetting({ speed: _old, ...others }: Settings, text: string): Result<Settings> {
  if (text === 'default') return ok(others);
  const speed = parse(text);
  return speed > 0 && speed <= 1000
    ? ok({ ...others, speed })
    : legacyRefuse(
        'bad-input',
        `speed is ${JSON.stringify(text)}; wanted a number above 0 and up to 1000, 1 being the standard node, or default`,
      );
}

function nodeSwitchSetting(settings: Settings, name: SwitchName, text: string): Result<Settings> {
  const isOn = switchOf(name, text === 'default' ? 'off' : text);
  if (!isOn.ok) return isOn;
  const { [name]: _old, ...others } = settings.switches ?? {};
  return ok({ ...settings, switches: isOn.value ? { ...others, [name]: true } : others });
}

function automaticSetting(settings: Settings, name: string, text: string): Result<Settings> {
  const { [name]: _old, ...others } = settings.automatic ?? {};
  if (text === 'default') return ok({ ...settings, automatic: others });
  const mode = AUTOMATIC_MODES.find((known) => known === text);
  return mode === undefined
    ? legacyRefuse(
        'bad-input',
        `${name} is ${JSON.stringify(text)}; wanted ${AUTOMATIC_MODES.join(', ')} or default`,
      )
    : ok({ ...settings, automatic: { ...others, [name]: mode } });
}

function numberOf({ key, low, high, isWhole }: Knob, text: string): Result<number> {
  const value = parse(text);
  if (value >= low && value <= high && (isWhole !== true || Number.isInteger(value))) return ok(value);
  return legacyRefuse(
    'bad-input',
    `${nameOf(key)} is ${JSON.stringify(text)}; wanted a ${isWhole === true ? 'whole ' : ''}number from ${low} to ${high}, or default`,
  );
}

function switchOf(name: string, text: string): Result<boolean> {
  if (text === 'on' || text === 'off') return ok(text === 'on');
  return legacyRefuse('bad-input', `${name} is ${JSON.stringify(text)}; wanted on, off or default`);
}

// Number() takes empty text for 0 and reads hexadecimal; people mean neither.
function parse(text: string): number {
  return /^\d+(\.\d+)?$/.test(text) ? Number(text) : NaN;
}

/** `reservationMs` is `reservation-ms` on a command line. */
function nameOf(key: string): string {
  return key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

function textOf(value: number | boolean): string {
  if (typeof value === 'boolean') return value ? 'on' : 'off';
  return String(value);
}
