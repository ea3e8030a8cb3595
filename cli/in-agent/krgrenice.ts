// krgrenice: changes the nice value of processes anywhere in the cluster, with the options and messages of
// renice(1).
import type { ControlTarget } from '../../proto';
import { ok, refusal, refuse, type Result } from '../../proto/errors';
import { requestControl, succeeded, describeFailure } from './process-control';
import { parsePid } from './arguments/pid-list';
import { reportRefusal, type StandaloneFeatures, type Terminal } from './command';
import { answerHelp, newCommand } from './command-line';

const KINDS: ReadonlyMap<string, 'process' | 'group' | 'user'> = new Map([
  ['-p', 'process'],
  ['--pid', 'process'],
  ['-g', 'group'],
  ['--pgrp', 'group'],
  ['-u', 'user'],
  ['--user', 'user'],
]);
const KIND_LABELS = { process: 'process ID', group: 'process group ID', user: 'user ID' } as const;
const MIN_NICE = -20;
const MAX_NICE = 19;

type ParseUsers = StandaloneFeatures['parseUsers'];

interface Request {
  readonly priority: number;
  readonly targets: readonly ControlTarget[];
}

/**
 * Changes nice values. Returns exit status 0 if every target was changed, 1 if any was not, and 2 for invalid
 * arguments.
 */
export async function krgrenice(argv: readonly string[], terminal: Terminal): Promise<number> {
  const command = newCommand(
    'krgrenice',
    'Change the nice value of processes on any node.',
    terminal,
    '-V, --version',
  )
    .usage('[-n] PRIORITY {[-p] PID... | -g PGID... | -u USER...}')
    .option('-n, --priority <priority>', 'the new priority, -20 (highest) to 19 (lowest)')
    .option('-p, --pid <pid>', 'this and the following arguments are cluster-wide PIDs (default)')
    .option('-g, --pgrp <pgid>', 'this and the following arguments are process group IDs')
    .option('-u, --user <user>', 'this and the following arguments are user names or UIDs');
  const done = answerHelp(command, argv, terminal);
  if (done !== undefined) return done;
  if (argv.length === 0) return reportRefusal(refusal('missing-process-argument'), terminal);
  const unknown = argv.find((arg) => /^-\D/.test(arg) && !KINDS.has(arg) && !/^(-n|--priority)/.test(arg));
  if (unknown !== undefined)
    return reportRefusal(refusal('unrecognized-option', { option: unknown, command: 'krgrenice' }), terminal);
  const request = parseRenice(argv, (list) => terminal.standalone().parseUsers(list));
  return request.ok ? change(request.value, terminal) : reportRefusal(request.error, terminal);
}

/**
 * Parses the nice value and the targets. `-n` is optional. `-p`, `-g` and `-u` determine whether the
 * following arguments are PIDs, process groups or users.
 */
export function parseRenice(
  [first = '', ...rest]: readonly string[],
  parseUsers: ParseUsers,
): Result<Request> {
  const named = /^(?:-n|--priority)(?:=?(?<value>.+))?$/.exec(first);
  const text = named === null ? first : (named.groups?.['value'] ?? rest.shift() ?? '');
  if (!/^[+-]?\d{1,3}$/.test(text)) return refuse('invalid-priority', { value: JSON.stringify(text) });
  const targets = readTargets(rest, parseUsers);
  if (!targets.ok) return targets;
  if (targets.value.length === 0) return refuse('missing-process-argument');
  return ok({ priority: Math.max(MIN_NICE, Math.min(MAX_NICE, Number(text))), targets: targets.value });
}

function readTargets(args: readonly string[], parseUsers: ParseUsers): Result<readonly ControlTarget[]> {
  const targets: ControlTarget[] = [];
  let kind: 'process' | 'group' | 'user' = 'process';
  for (const arg of args) {
    const newKind = KINDS.get(arg);
    kind = newKind ?? kind;
    if (newKind !== undefined) continue;
    const ids = kind === 'user' ? parseUsers(arg) : parseSinglePid(arg);
    if (!ids.ok) return ids;
    for (const id of ids.value) targets.push({ kind, id });
  }
  return ok(targets);
}

function parseSinglePid(arg: string): Result<readonly number[]> {
  const pid = parsePid(arg);
  return pid.ok ? ok([pid.value]) : pid;
}

function change({ priority, targets }: Request, terminal: Terminal): Promise<number> {
  return terminal.withAgent(async (agent) => {
    const results = await requestControl(agent, { action: 'renice', value: priority, targets }, terminal);
    if (typeof results === 'number') return results;
    let status = 0;
    results.forEach((result, index) => {
      const { kind = 'process', id } = targets[index] ?? {};
      const label = `${id} (${KIND_LABELS[kind as keyof typeof KIND_LABELS]})`;
      if (succeeded(result))
        terminal.print(`${label} old priority ${result.oldPriority}, new priority ${priority}\n`);
      else {
        terminal.printError(`failed to set priority for ${label}: ${describeFailure(result)}`);
        status = 1;
      }
    });
    return status;
  });
}
