// krgkill: signals processes of the whole cluster, from any node, with the options and messages of kill(1).
import { legacyRefuse, ok, type Result } from '../proto/errors';
import { ask, isDone, whyNot } from './act-results';
import type { ActTarget } from '../proto';
import { parsePid } from './arguments/pid-list';
import { listSignals, parseSignal, tableSignals, translateSignal } from './arguments/signal-names';
import { report, type Terminal } from './command';

const USAGE = `Usage: krgkill [-s SIGNAL | -SIGNAL] PID|-PGID...
  or:  krgkill -l [SIGNAL]...
  or:  krgkill -L
  -s, --signal SIGNAL  the signal to send, by name or number (default: TERM)
  -l, --list           print the names of signals, or translate names and numbers
  -L, --table          print names with their numbers
  -h, --help           print this help and exit
  -V, --version        print the version and exit
A PID is one of the cluster, or the alias of a process from before krg; -PGID is
the process group of that number, 0 the group of krgkill itself.
`;

interface Request {
  readonly signal: number;
  readonly targets: readonly string[];
}

/** Sends a signal. Exit status 0 when all were sent, 1 when any was not, 2 for bad arguments. */
export async function krgkill(argv: readonly string[], terminal: Terminal): Promise<number> {
  const text = textFor(argv, terminal);
  if (text !== undefined) return text.ok ? say(terminal, text.value) : report(text.error, terminal);
  const request = parseKill(argv);
  if (!request.ok) return report(request.error, terminal);
  const targets = targetsOf(request.value.targets);
  return targets.ok ? send(request.value.signal, targets.value, terminal) : report(targets.error, terminal);
}

function say(terminal: Terminal, text: string): number {
  terminal.print(text);
  return 0;
}

// What a command line asks for that signals nobody; undefined when it is about signalling.
function textFor([first = '-h', ...rest]: readonly string[], terminal: Terminal): Result<string> | undefined {
  if (/^(-h|--help)$/.test(first)) return ok(USAGE);
  if (/^(-V|--version)$/.test(first)) return ok(`krgkill ${terminal.ownProcess().version}\n`);
  if (/^(-L|--table)$/.test(first)) return ok(tableSignals());
  if (!/^(-l|--list)(=|$)/.test(first)) return undefined;
  const words = first.includes('=') ? [first.slice(first.indexOf('=') + 1), ...rest] : rest;
  return words.length === 0 ? ok(listSignals()) : translateAll(words);
}

function translateAll(words: readonly string[]): Result<string> {
  let text = '';
  for (const word of words) {
    const translated = translateSignal(word);
    if (!translated.ok) return translated;
    text += `${translated.value}\n`;
  }
  return ok(text);
}

/**
 * The signal and the words that name whom it is for. A first word that begins with - names the signal, every
 * later one a group.
 */
export function parseKill(argv: readonly string[]): Result<Request> {
  const [first = '', ...rest] = argv;
  if (/^(-s|--signal)$/.test(first))
    return rest.length === 0
      ? legacyRefuse('bad-input', `${first} needs a signal, such as TERM`)
      : withSignal(rest[0] ?? '', rest.slice(1));
  if (first.startsWith('--signal=')) return withSignal(first.slice('--signal='.length), rest);
  if (first.startsWith('-s')) return withSignal(first.slice(2), rest);
  if (first === '--') return withSignal('TERM', rest);
  return first.startsWith('-') ? withSignal(first.slice(1), rest) : withSignal('TERM', argv);
}

function withSignal(name: string, words: readonly string[]): Result<Request> {
  const signal = parseSignal(name);
  if (!signal.ok) return signal;
  const targets = words[0] === '--' ? words.slice(1) : words;
  return targets.length > 0
    ? ok({ signal: signal.value, targets })
    : legacyRefuse('bad-input', 'nobody to signal: name a PID such as 65601, or -65601 for a process group');
}

function targetsOf(words: readonly string[]): Result<readonly ActTarget[]> {
  const targets: ActTarget[] = [];
  for (const word of words) {
    if (word === '0' || word === '-0') {
      targets.push({ kind: 'group', id: 0 });
      continue;
    }
    const pid = parsePid(word.replace(/^-/, ''));
    if (!pid.ok) return pid;
    if (word === '-1')
      return legacyRefuse(
        'bad-input',
        '-1 would signal every process of every node; name those that are meant',
      );
    targets.push({ kind: word.startsWith('-') ? 'group' : 'process', id: pid.value });
  }
  return ok(targets);
}

function send(signal: number, targets: readonly ActTarget[], terminal: Terminal): Promise<number> {
  return terminal.withAgent(async (agent) => {
    const others = targets.filter(({ id }) => id !== 0);
    const own = others.length < targets.length ? terminal.ownProcess() : undefined;
    const results =
      others.length === 0 ? [] : await ask(agent, { act: 'kill', value: signal, targets: others }, terminal);
    if (typeof results === 'number') return results;
    let status = 0;
    results.forEach((result, index) => {
      if (isDone(result)) return;
      const { kind, id } = others[index] ?? {};
      terminal.complain(`(${kind === 'group' ? '-' : ''}${id}): ${whyNot(result)}`);
      status = 1;
    });
    // Last, for it may be the end of this tool.
    own?.signalGroup(signal);
    return status;
  });
}
