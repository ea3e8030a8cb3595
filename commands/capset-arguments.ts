// Reads a krgcapset command line, whose values begin with + or -: `-d -CAN_MIGRATE` is one option and its
// value.
import type { SetChange, SetName } from '../proto/capabilities';
import { ok, legacyRefuse, type Refused, type Result } from '../proto/errors';
import { parsePid } from './arguments/pid-list';

export interface CapsetRequest {
  readonly help: boolean;
  readonly version: boolean;
  /** Also when nothing else was asked for. */
  readonly show: boolean;
  readonly force: boolean;
  /** Undefined: the parent of krgcapset. */
  readonly pid: number | undefined;
  readonly changes: readonly SetChange[];
  /** True to lock the process to its node, false to unlock it, undefined to leave that alone. */
  readonly lock: boolean | undefined;
  /** What was written twice, in Kerrighed's words. */
  readonly notices: readonly string[];
}

type Flag = 'help' | 'version' | 'show' | 'force' | 'lock' | 'unlock';

interface Option {
  readonly short: string;
  readonly long: string;
  readonly means: { flag: Flag } | { set: SetName } | 'pid';
}

const OPTIONS: readonly Option[] = [
  { short: 'h', long: 'help', means: { flag: 'help' } },
  { short: 'v', long: 'version', means: { flag: 'version' } },
  { short: 's', long: 'show', means: { flag: 'show' } },
  { short: 'f', long: 'force', means: { flag: 'force' } },
  { short: 'l', long: 'lock', means: { flag: 'lock' } },
  { short: 'u', long: 'unlock', means: { flag: 'unlock' } },
  { short: 'k', long: 'pid', means: 'pid' },
  { short: 'p', long: 'permitted', means: { set: 'permitted' } },
  { short: 'e', long: 'effective', means: { set: 'effective' } },
  { short: 'i', long: 'inheritable-permitted', means: { set: 'inheritablePermitted' } },
  { short: 'd', long: 'inheritable-effective', means: { set: 'inheritableEffective' } },
];

interface Given {
  readonly option: Option;
  readonly value: string | undefined;
}

const takesValue = (option: Option): boolean => option.means === 'pid' || 'set' in option.means;
const nameOf = (option: Option): string => `-${option.short} (--${option.long})`;

/** The request in a command line, or what is wrong with it. */
export function parseCapsetArguments(argv: readonly string[]): Result<CapsetRequest> {
  const words = [...argv];
  const given: Given[] = [];
  while (words.length > 0) {
    const word = words.shift() ?? '';
    const found = word.startsWith('--') ? readLong(word, words) : readShort(word, words);
    if (!found.ok) return found;
    given.push(...found.value);
  }
  return interpret(given);
}

function readLong(word: string, rest: string[]): Result<readonly Given[]> {
  const [name = '', ...parts] = word.slice(2).split('=');
  const attached = parts.length > 0 ? parts.join('=') : undefined;
  // getopt_long takes any beginning that fits one option only.
  const fits = OPTIONS.filter((option) => name !== '' && option.long.startsWith(name));
  const option = fits.find((candidate) => candidate.long === name) ?? fits[0];
  if (option === undefined) return unknown(word);
  if (fits.length > 1 && option.long !== name) {
    return legacyRefuse(
      'bad-input',
      `${word} may mean ${fits.map((fit) => `--${fit.long}`).join(' or ')}; write it out`,
    );
  }
  if (takesValue(option)) return withValue(option, attached ?? rest.shift());
  return attached === undefined
    ? ok([{ option, value: undefined }])
    : legacyRefuse('bad-input', `--${option.long} takes no value`);
}

// `-sf`, `-k123`, `-d -CAN_MIGRATE` and `-d-CAN_MIGRATE` are all right.
function readShort(word: string, rest: string[]): Result<readonly Given[]> {
  if (!word.startsWith('-') || word === '-') return unknown(word);
  const given: Given[] = [];
  for (let at = 1; at < word.length; at += 1) {
    const option = OPTIONS.find((candidate) => candidate.short === word[at]);
    if (option === undefined) return unknown(word);
    if (takesValue(option)) {
      const attached = word.slice(at + 1);
      const last = withValue(option, attached === '' ? rest.shift() : attached);
      return last.ok ? ok([...given, ...last.value]) : last;
    }
    given.push({ option, value: undefined });
  }
  return ok(given);
}

function withValue(option: Option, value: string | undefined): Result<readonly Given[]> {
  if (value !== undefined && value !== '') return ok([{ option, value }]);
  const example = option.means === 'pid' ? '-k 65601' : `-${option.short} +CAN_MIGRATE`;
  return legacyRefuse('bad-input', `${nameOf(option)} needs a value, such as ${example}`);
}

function unknown(word: string): Refused {
  return legacyRefuse('bad-input', `${JSON.stringify(word)} is no option of krgcapset; see krgcapset --help`);
}

function interpret(given: readonly Given[]): Result<CapsetRequest> {
  const flags: Flag[] = given.flatMap(({ option }) =>
    typeof option.means === 'object' && 'flag' in option.means ? [option.means.flag] : [],
  );
  const changes: SetChange[] = given.flatMap(({ option, value = '' }) =>
    typeof option.means === 'object' && 'set' in option.means
      ? [{ which: option.means.set, spec: value }]
      : [],
  );
  const pid = readPid(given);
  if (!pid.ok) return pid;
  const has = (flag: Flag): boolean => flags.includes(flag);
  if (has('lock') && has('unlock'))
    return legacyRefuse('bad-input', '--lock and --unlock at once; choose one');
  const lock = has('lock') || has('unlock') ? has('lock') : undefined;
  const changing = changes.length > 0 || lock !== undefined;
  if (has('show') && changing)
    return legacyRefuse(
      'bad-input',
      '--show only looks: change the sets first, then show them with a second command',
    );
  return ok({
    help: has('help'),
    version: has('version'),
    show: !changing,
    force: has('force'),
    pid: pid.value,
    changes,
    lock,
    notices: noticesOf(flags),
  });
}

function readPid(given: readonly Given[]): Result<number | undefined> {
  const values = given.filter(({ option }) => option.means === 'pid').map(({ value = '' }) => value);
  if (values.length > 1)
    return legacyRefuse('bad-input', '-k (or --pid) was specified twice; name one process');
  return values[0] === undefined ? ok(undefined) : parsePid(values[0]);
}

function noticesOf(flags: readonly Flag[]): readonly string[] {
  const twice = new Set(flags.filter((flag, index) => flags.indexOf(flag) !== index));
  return [...twice].map((flag) => `-${flag[0]} (or --${flag}) were specified twice`);
}
