// krgpkill: signals the processes in the whole cluster that match a pattern, with the options of pkill(1).
import { ok, refuse, type Result } from '../../../proto/errors';
import { requestControl, succeeded, describeFailure } from '../../in-agent/process-control';
import type { LocalAgent } from '../../in-agent/agent-client';
import { newCommand, parseArguments } from '../../in-agent/command-line';
import { withAgent } from '../connection';
import { parsePidList } from '../../in-agent/arguments/pid-list';
import { selectProcesses, compile, isTooLong, type ProcessPattern } from './process-pattern';
import { parseSignal } from '../../in-agent/arguments/signal-names';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { parseUsers } from '../arguments/user-names';
import { printable } from '../../format/printable';

interface Options {
  readonly signal?: string;
  readonly full?: boolean;
  readonly exact?: boolean;
  readonly ignoreCase?: boolean;
  readonly newest?: boolean;
  readonly oldest?: boolean;
  readonly inverse?: boolean;
  readonly echo?: boolean;
  readonly count?: boolean;
  readonly older?: string;
  readonly euid?: string;
  readonly uid?: string;
  readonly parent?: string;
}

interface KillRequest {
  readonly signal: number;
  readonly pattern: ProcessPattern;
  readonly echo: boolean;
  readonly count: boolean;
}

/**
 * Signals the matching processes. Returns exit status 0 if at least one process was signaled, 1 if none was,
 * and 2 for invalid arguments.
 */
export async function krgpkill(argv: readonly string[], terminal: Terminal): Promise<number> {
  const { signal, rest } = takeSignal(argv);
  const command = newCommand('krgpkill', 'Signal the processes on all nodes that match a pattern.', terminal)
    .argument('[pattern]', 'an extended regular expression, matched against process names')
    .option('--signal <signal>', 'the signal to send, also written -SIGNAL (default: TERM)')
    .option('-f, --full', 'match against the full command line')
    .option('-x, --exact', 'match the whole name or command line exactly')
    .option('-i, --ignore-case', 'match case-insensitively')
    .option('-n, --newest', 'only the newest matching process')
    .option('-o, --oldest', 'only the oldest matching process')
    .option('-v, --inverse', 'select processes that do not match')
    .option('-O, --older <seconds>', 'only processes at least this old')
    .option('-u, --euid <users>', 'only processes of these users, by name or uid')
    .option('-U, --uid <users>', 'same as -u')
    .option('-P, --parent <pids>', 'only children of these processes')
    .option('-e, --echo', 'print each signaled process')
    .option('-c, --count', 'print the number of matching processes');
  const done = parseArguments(command, rest, terminal);
  if (done !== undefined) return done;
  const request = buildRequest(command.args, {
    ...command.opts<Options>(),
    ...(signal === undefined ? {} : { signal }),
  });
  if (!request.ok) return reportRefusal(request.error, terminal);
  return withAgent((agent) => signalMatching(agent, request.value, terminal));
}

// Extracts a signal argument such as -TERM, -stop or -15, which commander would misread as a group of short
// options. Two lower-case letters remain options: -io is -i -o.
function takeSignal(argv: readonly string[]): { signal: string | undefined; rest: readonly string[] } {
  const at = argv.findIndex(
    (arg) => /^-(\d+|[A-Z][A-Z0-9+-]+|[A-Za-z][\w+-]{2,})$/.test(arg) && parseSignal(arg.slice(1)).ok,
  );
  return at < 0
    ? { signal: undefined, rest: argv }
    : { signal: argv[at]?.slice(1), rest: argv.filter((_, index) => index !== at) };
}

function buildRequest(patterns: readonly string[], options: Options): Result<KillRequest> {
  const signal = parseSignal(options.signal ?? 'TERM');
  const uids = parseUserLists([options.euid, options.uid]);
  const parents = options.parent === undefined ? ok([]) : parsePidList([options.parent]);
  const name = readName(patterns[0], options);
  if (!signal.ok) return signal;
  if (!uids.ok) return uids;
  if (!parents.ok) return parents;
  if (!name.ok) return name;
  const pattern = {
    name: name.value,
    full: options.full === true,
    uids: uids.value,
    parents: parents.value,
    inverted: options.inverse === true,
    only: ageSelector(options),
    olderMs: 1000 * Number(options.older ?? 0),
  };
  const matchesEverything =
    pattern.name === undefined &&
    pattern.uids.length === 0 &&
    pattern.parents.length === 0 &&
    pattern.only === undefined;
  if (matchesEverything) return refuse('missing-match-criteria');
  return ok({ signal: signal.value, pattern, echo: options.echo === true, count: options.count === true });
}

function ageSelector({ newest, oldest }: Options): 'newest' | 'oldest' | undefined {
  if (newest === true) return 'newest';
  return oldest === true ? 'oldest' : undefined;
}

function readName(
  text: string | undefined,
  { exact, ignoreCase, full, newest, oldest, older = '0' }: Options,
): Result<RegExp | undefined> {
  if (!/^\d{1,9}$/.test(older)) return refuse('invalid-process-age', { value: older });
  if (newest === true && oldest === true)
    return refuse('exclusive-options', { options: '--newest and --oldest' });
  if (text === undefined) return ok(undefined);
  const name = compile(text, exact === true, ignoreCase === true);
  if (name === undefined) return refuse('invalid-pattern', { value: JSON.stringify(text) });
  if (full !== true && isTooLong(text)) return refuse('pattern-too-long', { value: JSON.stringify(text) });
  return ok(name);
}

function parseUserLists(lists: readonly (string | undefined)[]): Result<readonly number[]> {
  const given = lists.filter((list) => list !== undefined);
  return given.length === 0 ? ok([]) : parseUsers(given.join(','));
}

async function signalMatching(
  agent: LocalAgent,
  { signal, pattern, echo, count }: KillRequest,
  terminal: Terminal,
): Promise<number> {
  const listed = await agent.listProcesses({ pids: [], withReasons: false, node: 0 });
  if (!listed.ok) return reportRefusal(listed.error, terminal);
  for (const name of listed.value.unreachable)
    terminal.printError(`node ${name} did not answer; its processes were not signaled`);
  const matched = selectProcesses(listed.value.processes, pattern, process.pid);
  const results =
    matched.length === 0
      ? []
      : await requestControl(
          agent,
          {
            action: 'kill',
            value: signal,
            targets: matched.map(({ pid, node, uid }) => ({
              kind: 'process',
              id: pid,
              listed: { node, uid },
            })),
          },
          terminal,
        );
  if (typeof results === 'number') return results;
  let signaled = 0;
  results.forEach((result, index) => {
    const { pid = 0, comm = '' } = matched[index] ?? {};
    if (succeeded(result)) signaled += 1;
    else terminal.printError(`killing pid ${pid} failed: ${describeFailure(result)}`);
    if (succeeded(result) && echo) terminal.print(`${printable(comm)} killed (pid ${pid})\n`);
  });
  if (count) terminal.print(`${matched.length}\n`);
  return signaled > 0 ? 0 : 1;
}
