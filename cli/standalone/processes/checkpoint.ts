// checkpoint: saves a program to disk while it runs; Kerrighed's command, and its words for what was saved.
import { resolve } from 'node:path';
import { newCommand, parseArguments } from '../../in-agent/command-line';
import { withAgent } from '../connection';
import { parsePid } from '../../in-agent/arguments/pid-list';
import { checkpointLines, checkpointText } from '../../format/checkpoint-table';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { ok, legacyRefuse, type Result } from '../../../proto/errors';

interface CheckpointOptions {
  readonly dir?: string;
  readonly kill?: boolean;
  readonly list?: boolean;
  readonly quiet?: boolean;
  readonly remove?: boolean;
}

/**
 * Saves one program. Exit status 0 when it would survive a loss of power, 1 when nothing was saved, 2 for bad
 * arguments.
 */
export async function checkpoint(argv: readonly string[], terminal: Terminal): Promise<number> {
  const command = newCommand(
    'checkpoint',
    'Save a running program and its descendants to disk, to start them again with restart.',
    terminal,
  )
    .argument('[pid]', 'the program; it goes on')
    .argument('[version]', 'with --remove: which of them')
    .option('-d, --dir <directory>', 'where; one that all nodes share lets any of them start it again')
    .option('-k, --kill', 'end it with what was saved')
    .option('-l, --list', 'show what was saved')
    .option('-q, --quiet', 'do not say what was saved')
    .option('-r, --remove', 'remove what was saved of it, or one version of that');
  const done = parseArguments(command, argv, terminal);
  if (done !== undefined) return done;
  const options = command.opts<CheckpointOptions>();
  const directory = options.dir === undefined ? '' : resolve(options.dir);
  if (options.list === true) return listCheckpoints(directory, terminal);
  const [program, version] = command.args;
  if (program === undefined)
    return reportRefusal(
      legacyRefuse('bad-input', 'no program was named; write its PID, or --list').error,
      terminal,
    );
  const pid = parsePid(program);
  if (!pid.ok) return reportRefusal(pid.error, terminal);
  if (options.remove === true) return removeCheckpoints(pid.value, version, directory, terminal);
  if (version !== undefined)
    return reportRefusal(legacyRefuse('bad-input', `a version, ${version}, is for --remove`).error, terminal);
  return withAgent(async (agent) => {
    const reply = await agent.checkpoint({ pid: pid.value, directory, kill: options.kill === true });
    if (!reply.ok) return reportRefusal(reply.error, terminal);
    if (options.quiet !== true && reply.value.checkpoint !== null)
      terminal.print(checkpointText(reply.value.checkpoint));
    if (options.quiet !== true && reply.value.noPrecopyReason !== '')
      terminal.printError(
        `${pid.value} stood still for ${Math.round(reply.value.downtimeMs)} ms, since its memory could not be copied while it ran: ${reply.value.noPrecopyReason}`,
      );
    return 0;
  });
}

async function removeCheckpoints(
  pid: number,
  versionText: string | undefined,
  directory: string,
  terminal: Terminal,
): Promise<number> {
  const version = parseVersion(versionText ?? '0');
  if (!version.ok) return reportRefusal(version.error, terminal);
  return withAgent(async (agent) => {
    const reply = await agent.removeCheckpoints({ pid, version: version.value, directory });
    return reply.ok ? 0 : reportRefusal(reply.error, terminal);
  });
}

/** A version of what was saved, as it is typed; 0: none was named. */
export function parseVersion(text: string): Result<number> {
  return /^\d{1,9}$/.test(text)
    ? ok(Number(text))
    : legacyRefuse(
        'bad-input',
        `${JSON.stringify(text)} is no version; write a number that restart --list shows`,
      );
}

/** Shows what was saved below a directory of this node; empty: the agent's own. */
export async function listCheckpoints(directory: string, terminal: Terminal): Promise<number> {
  return withAgent(async (agent) => {
    const reply = await agent.checkpoints(directory);
    if (!reply.ok) return reportRefusal(reply.error, terminal);
    const lines = checkpointLines(reply.value.checkpoints, terminal.columns);
    terminal.print(lines.map((line) => `${line}\n`).join(''));
    return 0;
  });
}
