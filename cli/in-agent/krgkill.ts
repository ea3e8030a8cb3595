// krgkill: sends signals to processes anywhere in the cluster, from any node, with the options and messages
// of kill(1).
import { refuse, ok, type Result } from '../../proto/errors';
import { requestControl, succeeded, describeFailure } from './process-control';
import type { ControlTarget } from '../../proto';
import { parsePid } from './arguments/pid-list';
import { listSignals, parseSignal, formatSignalTable, translateSignal } from './arguments/signal-names';
import { reportRefusal, type Terminal } from './command';

const USAGE = `Usage: krgkill [-s SIGNAL | -SIGNAL] PID|-PGID...
  or:  krgkill -l [SIGNAL]...
  or:  krgkill -L
  -s, --signal SIGNAL  the signal to send, by name or number (default: TERM)
  -l, --list           print the names of signals, or translate names and numbers
  -L, --table          print names with their numbers
  -h, --help           print this help and exit
  -V, --version        print the version and exit
PID is a cluster-wide PID, or the alias of a process that started before krg.
-PGID selects a process group, and 0 the process group of krgkill.
`;

interface Request {
  readonly signal: number;
  readonly targets: readonly string[];
}

/**
 * Sends a signal. Returns exit status 0 if every target was signaled, 1 if any was not, and 2 for invalid
 * arguments.
 */
export async function krgkill(argv: readonly string[], terminal: Terminal): Promise<number> {
  const text = informationalOutput(argv, terminal);
  if (text !== undefined)
    return text.ok ? printText(terminal, text.value) : reportRefusal(text.error, terminal);
  const request = parseKill(argv);
  if (!request.ok) return reportRefusal(request.error, terminal);
  const targets = targetsOf(request.value.targets);
  return targets.ok
    ? send(request.value.signal, targets.value, terminal)
    : reportRefusal(targets.error, terminal);
}

function printText(terminal: Terminal, text: string): number {
  terminal.print(text);
  return 0;
}

// Returns the output of the options that send no signal (help, version, signal lists), or undefined if the
// command line requests a signal.
function informationalOutput(
  [first = '-h', ...rest]: readonly string[],
  terminal: Terminal,
): Result<string> | undefined {
  if (/^(-h|--help)$/.test(first)) return ok(USAGE);
  if (/^(-V|--version)$/.test(first)) return ok(`krgkill ${terminal.standalone().version}\n`);
  if (/^(-L|--table)$/.test(first)) return ok(formatSignalTable());
  if (!/^(-l|--list)(=|$)/.test(first)) return undefined;
  const args = first.includes('=') ? [first.slice(first.indexOf('=') + 1), ...rest] : rest;
  return args.length === 0 ? ok(listSignals()) : translateAll(args);
}

function translateAll(args: readonly string[]): Result<string> {
  let text = '';
  for (const arg of args) {
    const translated = translateSignal(arg);
    if (!translated.ok) return translated;
    text += `${translated.value}\n`;
  }
  return ok(text);
}

/**
 * Splits the arguments into the signal and the targets. The signal, if given, comes first (`-s SIGNAL` or
 * `-SIGNAL`), so a later `-NUMBER` names a process group.
 */
export function parseKill(argv: readonly string[]): Result<Request> {
  const [first = '', ...rest] = argv;
  if (/^(-s|--signal)$/.test(first))
    return rest.length === 0
      ? refuse('option-needs-value', { option: first, example: `${first} TERM` })
      : withSignal(rest[0] ?? '', rest.slice(1));
  if (first.startsWith('--signal=')) return withSignal(first.slice('--signal='.length), rest);
  if (first.startsWith('-s')) return withSignal(first.slice(2), rest);
  if (first === '--') return withSignal('TERM', rest);
  return first.startsWith('-') ? withSignal(first.slice(1), rest) : withSignal('TERM', argv);
}

function withSignal(name: string, args: readonly string[]): Result<Request> {
  const signal = parseSignal(name);
  if (!signal.ok) return signal;
  const targets = args[0] === '--' ? args.slice(1) : args;
  return targets.length > 0 ? ok({ signal: signal.value, targets }) : refuse('missing-process-argument');
}

function targetsOf(args: readonly string[]): Result<readonly ControlTarget[]> {
  const targets: ControlTarget[] = [];
  for (const arg of args) {
    if (arg === '0' || arg === '-0') {
      targets.push({ kind: 'group', id: 0 });
      continue;
    }
    const pid = parsePid(arg.replace(/^-/, ''));
    if (!pid.ok) return pid;
    if (arg === '-1') return refuse('signal-to-all-processes');
    targets.push({ kind: arg.startsWith('-') ? 'group' : 'process', id: pid.value });
  }
  return ok(targets);
}

function send(signal: number, targets: readonly ControlTarget[], terminal: Terminal): Promise<number> {
  return terminal.withAgent(async (agent) => {
    const agentTargets = targets.filter(({ id }) => id !== 0);
    const standalone = agentTargets.length < targets.length ? terminal.standalone() : undefined;
    const results =
      agentTargets.length === 0
        ? []
        : await requestControl(agent, { action: 'kill', value: signal, targets: agentTargets }, terminal);
    if (typeof results === 'number') return results;
    let status = 0;
    results.forEach((result, index) => {
      if (succeeded(result)) return;
      const { kind, id } = agentTargets[index] ?? {};
      terminal.printError(`(${kind === 'group' ? '-' : ''}${id}): ${describeFailure(result)}`);
      status = 1;
    });
    // Signal krgkill's own process group (target 0) last, because the signal may terminate krgkill.
    standalone?.signalGroup(signal);
    return status;
  });
}
