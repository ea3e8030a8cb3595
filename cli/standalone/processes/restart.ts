// restart: restores a process tree from a checkpoint made by the `checkpoint` command. This module prints
// shell code, which the wrapper script bin/restart evaluates (see shell-plan.ts). The code executes
// krg-restart, which becomes the parent of the restored process.
import { join, resolve } from 'node:path';
import { Option } from 'commander';
import type { RestartRequest } from '../../../proto';
import { ok, refuse, type Refusal, type Result } from '../../../proto/errors';
import { listCheckpoints, parseVersion } from './checkpoint';
import { newCommand, parseArguments } from '../../in-agent/command-line';
import { withAgent } from '../connection';
import { parsePid } from '../../in-agent/arguments/pid-list';
import { execCommand, quoting } from '../shell-plan';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { printable } from '../../../proto/printable';

const PROGRAM = join(__dirname, '../../../../native/build/krg-restart');

interface RestartOptions {
  readonly dir?: string;
  readonly list?: boolean;
  readonly json?: boolean;
  readonly confirm?: boolean;
}

/**
 * Prints the shell code for the wrapper script. Returns exit status 0 on success, 1 if the checkpoint cannot
 * be restarted, and 2 for invalid arguments.
 */
export async function restart(argv: readonly string[], terminal: Terminal): Promise<number> {
  const quotingTerminal = quoting(terminal);
  const command = newCommand(
    'restart',
    'Restart a process tree from a checkpoint, with its original PIDs and the streams and terminal of this command.',
    quotingTerminal,
  )
    .argument('[program]', 'the original PID, or the directory of the checkpoint')
    .argument('[version]', 'checkpoint version (default: the latest)')
    .option('-d, --dir <directory>', 'the directory that was given to checkpoint --dir')
    .option('--confirm', 'restart a program that ran on an untrusted node of krg 0.1, without asking')
    .option('-l, --list', 'list checkpoints')
    .addOption(new Option('--json', 'list checkpoints as JSON').implies({ list: true }));
  const done = parseArguments(command, argv, quotingTerminal);
  if (done !== undefined) return done;
  const { dir, list, json = false, confirm = false } = command.opts<RestartOptions>();
  if (list === true) return listCheckpoints(dir === undefined ? '' : resolve(dir), json, quotingTerminal);
  const request = requestFor(command.args, dir);
  if (!request.ok) return reportRefusal(request.error, terminal);
  return withAgent(async (agent) => {
    let reply = await agent.restart({ ...request.value, isConfirmed: confirm });
    if (!reply.ok && (await askToConfirm(reply.error, terminal)))
      reply = await agent.restart({ ...request.value, isConfirmed: true });
    if (!reply.ok) return reportRefusal(reply.error, terminal);
    if (reply.value.arguments.length > 0) terminal.print(execCommand([PROGRAM, ...reply.value.arguments]));
    else
      quotingTerminal.print(
        `The job ${request.value.pid} restarts in the background; see \`krgadm jobs\`.\n`,
      );
    return 0;
  });
}

// Returns false without asking if the refusal is not about a confirmation, or stdin is no terminal.
async function askToConfirm({ code, message }: Refusal, terminal: Terminal): Promise<boolean> {
  if (code !== 'restart-tainted' || !process.stdin.isTTY) return false;
  terminal.warn(`${printable(message)}\nRestart the program? (y/N) `);
  return /^\s*y(es)?\s*$/i.test((await terminal.standalone().readLine()) ?? '');
}

/**
 * Builds the restart request from the positional arguments. `program` is the checkpointed process's PID or,
 * if the argument looks like a path, the checkpoint directory.
 */
export function requestFor(
  [program = '', version = '0']: readonly string[],
  dir: string | undefined,
): Result<RestartRequest> {
  if (program === '') return refuse('restart-argument-missing');
  const parsedVersion = parseVersion(version);
  if (!parsedVersion.ok) return parsedVersion;
  if (program.includes('/') || program.startsWith('.'))
    return ok({ pid: 0, version: parsedVersion.value, directory: resolve(program) });
  const pid = parsePid(program);
  return pid.ok
    ? ok({ pid: pid.value, version: parsedVersion.value, directory: dir === undefined ? '' : resolve(dir) })
    : pid;
}
