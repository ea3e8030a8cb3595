// Signals as kill(1) reads and writes them: TERM, SIGTERM, 15, RTMIN+1.
import { constants } from 'node:os';
import { ok, refuse, type Result } from '../../../proto/errors';

/** The signals Linux has names for, by number. SIGIO, SIGCLD, SIGIOT and the like are second names. */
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

/** As the C library counts them for programs; 32 and 33 are its own. */
const RTMIN = 34;
const RTMAX = 64;
const PER_LINE = 16;
const TABLE_COLUMNS = 7;

/**
 * The number of a signal written as a name with or without SIG, in any case, or as a number; 0 only asks
 * whether one may be sent.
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

/** The name of a signal without SIG; what has none is its number. */
export function signalName(number: number): string {
  if (number >= RTMIN && number <= RTMAX)
    return number === RTMIN ? 'RTMIN' : number === RTMAX ? 'RTMAX' : `RTMIN+${number - RTMIN}`;
  return NAMES.get(number) ?? String(number);
}

/** All names, as `kill -l` prints them. */
export function listSignals(): string {
  const names = [...NAMES.values()];
  return Array.from(
    { length: Math.ceil(names.length / PER_LINE) },
    (_, line) => `${names.slice(line * PER_LINE, (line + 1) * PER_LINE).join(' ')}\n`,
  ).join('');
}

/** All numbers with their names, as `kill -L` prints them. */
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

/**
 * What `kill -l WORD` answers: the name of a number, the number of a name. Numbers above 128 are exit
 * statuses, as of `wait`.
 */
export function translateSignal(arg: string): Result<string> {
  const plain = /^\d{1,3}$/.test(arg) && Number(arg) > 128 ? String(Number(arg) - 128) : arg;
  const number = parseSignal(plain);
  if (!number.ok) return number;
  return ok(/^\d+$/.test(plain) ? signalName(number.value) : String(number.value));
}
