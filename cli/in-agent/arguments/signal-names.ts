// Parses and formats signals in the notations of kill(1): TERM, SIGTERM, 15, RTMIN+1.
import { constants } from 'node:os';
import { ok, refuse, type Result } from '../../../proto/errors';

/**
 * The canonical name of each standard Linux signal, by number. Aliases such as SIGIO, SIGCLD and SIGIOT are
 * excluded.
 */
const NAMES: ReadonlyMap<number, string> = new Map(
  Object.entries(constants.signals)
    .filter(([name]) => !['SIGIO', 'SIGIOT', 'SIGUNUSED', 'SIGCLD', 'SIGPOLL'].includes(name))
    .map(([name, number]) => [number, name.slice(3)] as const)
    .concat([[29, 'POLL']])
    .sort(([left], [right]) => left - right),
);
const ALIASES: ReadonlyMap<string, number> = new Map([
  ['IO', 29],
  ['IOT', 6],
  ['CLD', 17],
  ['EXIT', 0],
  ['NULL', 0],
]);

/** SIGRTMIN as seen by applications. The C library reserves signals 32 and 33 for its own use. */
const RTMIN = 34;
const RTMAX = 64;
const PER_LINE = 16;
const TABLE_COLUMNS = 7;

/**
 * Parses a signal given as a number, or as a case-insensitive name with or without the SIG prefix. Signal 0
 * is valid and only tests the permission to send a signal.
 */
export function parseSignal(text: string): Result<number> {
  const number = /^\d{1,3}$/.test(text) ? Number(text) : numberOf(text.toUpperCase().replace(/^SIG/, ''));
  if (number !== undefined && number <= RTMAX) return ok(number);
  return refuse('invalid-signal', { value: JSON.stringify(text) });
}

function numberOf(name: string): number | undefined {
  const realTime = /^RT(?<end>MIN|MAX)(?:(?<sign>[+-])(?<by>\d{1,2}))?$/.exec(name)?.groups;
  if (realTime === undefined)
    return ALIASES.get(name) ?? [...NAMES].find(([, signal]) => signal === name)?.[0];
  const number =
    (realTime['end'] === 'MIN' ? RTMIN : RTMAX) +
    (realTime['sign'] === '-' ? -1 : 1) * Number(realTime['by'] ?? 0);
  return number >= RTMIN && number <= RTMAX ? number : undefined;
}

/** Returns the name of a signal without the SIG prefix, or the number if the signal has no name. */
export function signalName(number: number): string {
  if (number >= RTMIN && number <= RTMAX)
    return number === RTMIN ? 'RTMIN' : number === RTMAX ? 'RTMAX' : `RTMIN+${number - RTMIN}`;
  return NAMES.get(number) ?? String(number);
}

/** Returns the names of the standard (not real-time) signals in the format of `kill -l`. */
export function listSignals(): string {
  const names = [...NAMES.values()];
  return Array.from(
    { length: Math.ceil(names.length / PER_LINE) },
    (_, line) => `${names.slice(line * PER_LINE, (line + 1) * PER_LINE).join(' ')}\n`,
  ).join('');
}

/** Returns the numbers and names of the standard (not real-time) signals in the format of `kill -L`. */
export function formatSignalTable(): string {
  const cells = [...NAMES].map(([number, name]) => `${String(number).padStart(2)} ${name.padEnd(7)}`);
  return Array.from(
    { length: Math.ceil(cells.length / TABLE_COLUMNS) },
    (_, line) =>
      `${cells
        .slice(line * TABLE_COLUMNS, (line + 1) * TABLE_COLUMNS)
        .join(' ')
        .trimEnd()}\n`,
  ).join('');
}

/** Returns the numbers of the standard (not real-time) signals. */
export function standardSignals(): number[] {
  return [...NAMES.keys()];
}

/**
 * Parses the argument of `kill -l`: a signal, or a number above 128, which is the exit status that the
 * shell's `wait` reports for a killed process.
 */
export function parseSignalOrStatus(arg: string): Result<number> {
  return parseSignal(/^\d{1,3}$/.test(arg) && Number(arg) > 128 ? String(Number(arg) - 128) : arg);
}

/** Translates a signal number to a name or a name to a number, like `kill -l ARG`. */
export function translateSignal(arg: string): Result<string> {
  const number = parseSignalOrStatus(arg);
  if (!number.ok) return number;
  return ok(/^\d+$/.test(arg) ? signalName(number.value) : String(number.value));
}
