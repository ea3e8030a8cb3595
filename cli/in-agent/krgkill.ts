// krgkill: sends signals to processes anywhere in the cluster, from any node, with the options and messages
// of kill(1).
import { refuse, ok, type Result } from '../../proto/errors';
import { requestControl, succeeded, describeFailure } from './process-control';
import type { ControlTarget } from '../../proto';
import { parsePid } from './arguments/pid-list';
import {
  listSignals,
  standardSignals,
  parseSignal,
  formatSignalTable,
  parseSignalOrStatus,
  signalName,
  translateSignal,
} from './arguments/signal-names';
import { printJson, reportRefusal, type Terminal } from './command';
import { answerHelp, newCommand } from './command-line';

interface Request {
  readonly signal: number;
  readonly targets: readonly string[];
}

/**
 * Sends a signal. Returns exit status 0 if every target was signaled, 1 if any was not, and 2 for invalid
 * arguments.
 */
export async function krgkill(argv: readonly string[], terminal: Terminal): Promise<number> {
  const command = newCommand('krgkill', 'Signal processes on any node.', terminal, '-V, --version')
    .usage('[-s SIGNAL | -SIGNAL] PID|-PGID...\n   or: krgkill {-l [SIGNAL]... | -L} [--json]')
    .argument(
      '[pid...]',
      'a cluster-wide PID, or the alias of a process that started before krg; -PGID selects a process group, and 0 the group of krgkill',
    )
    .option('-s, --signal <signal>', 'the signal to send, by name or number (default: TERM)')
    .option('-l, --list', 'print the names of signals, or translate names and numbers')
    .option('-L, --table', 'print names with their numbers')
    .option('--json', 'with -l or -L: print JSON');
  const done = answerHelp(command, argv, terminal);
  if (done !== undefined) return done;
  const [first = '', ...rest] = argv.filter((arg) => arg !== '--json');
  if (/^(-L|--table|-l|--list|(-l|--list)=.*)$/.test(first)) {
    const names = first.includes('=') ? [first.slice(first.indexOf('=') + 1), ...rest] : rest;
    return printSignals(/^(-L|--table)$/.test(first) ? undefined : names, argv.includes('--json'), terminal);
  }
  const request = parseKill(argv);
  if (!request.ok) return reportRefusal(request.error, terminal);
  const targets = targetsOf(request.value.targets);
  return targets.ok
    ? send(request.value.signal, targets.value, terminal)
    : reportRefusal(targets.error, terminal);
}

// Prints the translation of each of `names`, or all signals if there are none. Undefined selects the table.
function printSignals(names: readonly string[] | undefined, isJson: boolean, terminal: Terminal): number {
  const numbers: number[] = [];
  let translations = '';
  for (const name of names ?? []) {
    const [number, translation] = [parseSignalOrStatus(name), translateSignal(name)];
    if (!number.ok) return reportRefusal(number.error, terminal);
    numbers.push(number.value);
    if (translation.ok) translations += `${translation.value}\n`;
  }
  const listed = numbers.length > 0 ? numbers : standardSignals();
  if (isJson)
    printJson(
      listed.map((number) => ({ number, name: signalName(number) })),
      terminal,
    );
  else terminal.print(names === undefined ? formatSignalTable() : translations || listSignals());
  return 0;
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
  if (first === '--') return withSignal('TERM', rest);
  if (first.startsWith('--')) return refuse('unrecognized-option', { option: first, command: 'krgkill' });
  // A whole signal name wins over -s with an attached value: -stop is STOP, and -sterm is TERM.
  if (first.startsWith('-s') && !parseSignal(first.slice(1)).ok) return withSignal(first.slice(2), rest);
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
