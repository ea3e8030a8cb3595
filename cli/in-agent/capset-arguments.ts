// Parses the command line of krgcapset, which changes a process's Kerrighed capabilities. Option values can
// start with + or -: `-d -CAN_MIGRATE` is one option and its value.
import type { Command } from 'commander';
import type { SetChange, SetName } from '../../proto/capabilities';
import { ok, refuse, type Refused, type Result } from '../../proto/errors';
import { parsePid } from './arguments/pid-list';

export interface CapsetRequest {
  readonly help: boolean;
  readonly version: boolean;
  /** Whether to show the capability sets. This is the default when no change is requested. */
  readonly show: boolean;
  readonly force: boolean;
  readonly json?: true;
  /** The target process. Undefined means the parent of krgcapset. */
  readonly pid: number | undefined;
  readonly changes: readonly SetChange[];
  /** True to lock the process to its current node, false to unlock the process, undefined for no change. */
  readonly lock: boolean | undefined;
  /** Warnings about repeated flags, in Kerrighed's wording. */
  readonly notices: readonly string[];
}

type Flag = 'help' | 'version' | 'show' | 'force' | 'lock' | 'unlock' | 'json';

interface Option {
  readonly short?: string;
  readonly long: string;
  readonly meaning: { flag: Flag } | { set: SetName } | 'pid';
  /** The text in the help. Absent for --help and --version, which every command has. */
  readonly help?: string;
}

const setOption = (short: string, long: string, set: SetName): Option => ({
  short,
  long,
  meaning: { set },
  help: `change the ${long.replace('-', ' ')} capabilities`,
});

const OPTIONS: readonly Option[] = [
  { short: 'h', long: 'help', meaning: { flag: 'help' } },
  { short: 'v', long: 'version', meaning: { flag: 'version' } },
  { short: 'k', long: 'pid', meaning: 'pid', help: 'act on this process (default: the parent of krgcapset)' },
  { short: 's', long: 'show', meaning: { flag: 'show' }, help: 'show the capabilities (default)' },
  { long: 'json', meaning: { flag: 'json' }, help: 'show the capabilities as JSON' },
  { short: 'l', long: 'lock', meaning: { flag: 'lock' }, help: 'lock the process to its current node' },
  { short: 'u', long: 'unlock', meaning: { flag: 'unlock' }, help: 'allow the process to migrate again' },
  {
    short: 'f',
    long: 'force',
    meaning: { flag: 'force' },
    help: 'do not prompt before dropping CHANGE_KERRIGHED_CAP',
  },
  setOption('p', 'permitted', 'permitted'),
  setOption('e', 'effective', 'effective'),
  setOption('i', 'inheritable-permitted', 'inheritablePermitted'),
  setOption('d', 'inheritable-effective', 'inheritableEffective'),
];

/** Adds krgcapset's options to `command`, for the help and shell completion. */
export function addCapsetOptions(command: Command): Command {
  for (const option of OPTIONS) {
    const value = option.meaning === 'pid' ? ' <pid>' : ' <caps>';
    const short = option.short === undefined ? '' : `-${option.short}, `;
    if (option.help !== undefined)
      command.option(`${short}--${option.long}${takesValue(option) ? value : ''}`, option.help);
  }
  return command;
}

interface ParsedOption {
  readonly option: Option;
  readonly value: string | undefined;
}

const takesValue = (option: Option): boolean => option.meaning === 'pid' || 'set' in option.meaning;
const nameOf = (option: Option): string => `-${option.short} (--${option.long})`;

/** Parses krgcapset's arguments. An invalid command line yields a refusal of kind `bad-input`. */
export function parseCapsetArguments(argv: readonly string[]): Result<CapsetRequest> {
  const args = [...argv];
  const parsed: ParsedOption[] = [];
  while (args.length > 0) {
    const arg = args.shift() ?? '';
    const found = arg.startsWith('--') ? readLong(arg, args) : readShort(arg, args);
    if (!found.ok) return found;
    parsed.push(...found.value);
  }
  return interpret(parsed);
}

function readLong(arg: string, rest: string[]): Result<readonly ParsedOption[]> {
  const [name = '', ...parts] = arg.slice(2).split('=');
  const attached = parts.length > 0 ? parts.join('=') : undefined;
  // Like getopt_long, accept any unambiguous prefix of an option name.
  const matches = OPTIONS.filter((option) => name !== '' && option.long.startsWith(name));
  const option = matches.find((candidate) => candidate.long === name) ?? matches[0];
  if (option === undefined) return unknownOption(arg);
  if (matches.length > 1 && option.long !== name) {
    return refuse('ambiguous-option', {
      option: arg,
      candidates: matches.map((match) => `--${match.long}`).join(' or '),
    });
  }
  if (takesValue(option)) return withValue(option, attached ?? rest.shift());
  return attached === undefined
    ? ok([{ option, value: undefined }])
    : refuse('option-takes-no-value', { option: `--${option.long}` });
}

// Parses a group of short options. `-sf`, `-k123`, `-d -CAN_MIGRATE` and `-d-CAN_MIGRATE` are all valid.
function readShort(arg: string, rest: string[]): Result<readonly ParsedOption[]> {
  if (!arg.startsWith('-') || arg === '-') return unknownOption(arg);
  const parsed: ParsedOption[] = [];
  for (let at = 1; at < arg.length; at += 1) {
    const option = OPTIONS.find((candidate) => candidate.short === arg[at]);
    if (option === undefined) return unknownOption(arg);
    if (takesValue(option)) {
      const attached = arg.slice(at + 1);
      const last = withValue(option, attached === '' ? rest.shift() : attached);
      return last.ok ? ok([...parsed, ...last.value]) : last;
    }
    parsed.push({ option, value: undefined });
  }
  return ok(parsed);
}

function withValue(option: Option, value: string | undefined): Result<readonly ParsedOption[]> {
  if (value !== undefined && value !== '') return ok([{ option, value }]);
  const example = option.meaning === 'pid' ? '-k 65601' : `-${option.short} +CAN_MIGRATE`;
  return refuse('option-needs-value', { option: nameOf(option), example });
}

function unknownOption(arg: string): Refused {
  return refuse('unrecognized-option', { option: JSON.stringify(arg), command: 'krgcapset' });
}

function interpret(parsed: readonly ParsedOption[]): Result<CapsetRequest> {
  const flags: Flag[] = parsed.flatMap(({ option }) =>
    typeof option.meaning === 'object' && 'flag' in option.meaning ? [option.meaning.flag] : [],
  );
  const changes: SetChange[] = parsed.flatMap(({ option, value = '' }) =>
    typeof option.meaning === 'object' && 'set' in option.meaning
      ? [{ setName: option.meaning.set, spec: value }]
      : [],
  );
  const pid = readPid(parsed);
  if (!pid.ok) return pid;
  const has = (flag: Flag): boolean => flags.includes(flag);
  if (has('lock') && has('unlock')) return refuse('exclusive-options', { options: '--lock and --unlock' });
  const lock = has('lock') || has('unlock') ? has('lock') : undefined;
  const changing = changes.length > 0 || lock !== undefined;
  if (changing && flags.some((flag) => flag === 'show' || flag === 'json'))
    return refuse('show-with-changes');
  return ok({
    help: has('help'),
    version: has('version'),
    show: !changing,
    force: has('force'),
    ...(has('json') && { json: true }),
    pid: pid.value,
    changes,
    lock,
    notices: noticesOf(flags),
  });
}

function readPid(parsed: readonly ParsedOption[]): Result<number | undefined> {
  const values = parsed.filter(({ option }) => option.meaning === 'pid').map(({ value = '' }) => value);
  if (values.length > 1) return refuse('repeated-pid-option');
  return values[0] === undefined ? ok(undefined) : parsePid(values[0]);
}

function noticesOf(flags: readonly Flag[]): readonly string[] {
  const repeated = new Set(flags.filter((flag, index) => flag !== 'json' && flags.indexOf(flag) !== index));
  return [...repeated].map((flag) => `-${flag[0]} (or --${flag}) were specified twice`);
}
