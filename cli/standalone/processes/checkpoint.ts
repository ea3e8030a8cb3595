// checkpoint: saves a running process tree to disk, and lists or removes such checkpoints. The command name
// and the output format are Kerrighed's.
import { resolve } from 'node:path';
import { Option } from 'commander';
import { newCommand, parseArguments } from '../../in-agent/command-line';
import { withAgent } from '../connection';
import { parsePid } from '../../in-agent/arguments/pid-list';
import { checkpointLines, checkpointText } from '../../format/checkpoint-table';
import { printJson, reportRefusal, type Terminal } from '../../in-agent/command';
import { ok, refusal, refuse, type Result } from '../../../proto/errors';
import { treeProgress, withProgress } from '../../in-agent/progress';

interface CheckpointOptions {
  readonly dir?: string;
  readonly json?: boolean;
  readonly kill?: boolean;
  readonly list?: boolean;
  readonly quiet?: boolean;
  readonly remove?: boolean;
}

/**
 * Runs the checkpoint command. Returns exit status 0 on success, which for a new checkpoint means that the
 * checkpoint would survive a power loss. Returns 1 on failure, and 2 for invalid arguments.
 */
export async function checkpoint(argv: readonly string[], terminal: Terminal): Promise<number> {
  const command = newCommand(
    'checkpoint',
    'Checkpoint a running process tree to disk. Use restart to restore it.',
    terminal,
  )
    .argument('[pid]', 'the root of the process tree, which keeps running')
    .argument('[version]', 'with --remove: the version to remove')
    .option('-d, --dir <directory>', 'checkpoint directory; a shared one lets any node restart the tree')
    .option('-k, --kill', 'kill the process tree after the checkpoint')
    .option('-l, --list', 'list checkpoints')
    .option('-q, --quiet', "do not print the checkpoint's details")
    .option('-r, --remove', "remove the process's checkpoints, or one version")
    .addOption(
      new Option('--json', 'print the new checkpoint, or the list, as JSON').conflicts(['quiet', 'remove']),
    );
  const done = parseArguments(command, argv, terminal);
  if (done !== undefined) return done;
  const options = command.opts<CheckpointOptions>();
  const directory = options.dir === undefined ? '' : resolve(options.dir);
  if (options.list === true) return listCheckpoints(directory, options.json === true, terminal);
  const [program, version] = command.args;
  if (program === undefined) return reportRefusal(refusal('checkpoint-pid-missing'), terminal);
  const pid = parsePid(program);
  if (!pid.ok) return reportRefusal(pid.error, terminal);
  if (options.remove === true) return removeCheckpoints(pid.value, version, directory, terminal);
  if (version !== undefined)
    return reportRefusal(refusal('checkpoint-version-unexpected', { text: version }), terminal);
  return withAgent(async (agent) => {
    const reply = await withProgress(
      terminal,
      () => treeProgress(agent, pid.value, `checkpointing ${pid.value}`),
      agent.checkpoint({ pid: pid.value, directory, kill: options.kill === true }),
    );
    if (!reply.ok) return reportRefusal(reply.error, terminal);
    if (options.json === true)
      printJson({ ...reply.value.checkpoint, downtimeMs: reply.value.downtimeMs }, terminal);
    else if (options.quiet !== true && reply.value.checkpoint !== null)
      terminal.print(checkpointText(reply.value.checkpoint));
    if (options.quiet !== true && reply.value.noPrecopyReason !== '')
      terminal.printError(
        `${pid.value} was frozen for ${Math.round(reply.value.downtimeMs)} ms; pre-copy was not used: ${reply.value.noPrecopyReason}`,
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

/** Parses a checkpoint version number. 0 means that no version was specified. */
export function parseVersion(text: string): Result<number> {
  return /^\d{1,9}$/.test(text)
    ? ok(Number(text))
    : refuse('invalid-checkpoint-version', { text: JSON.stringify(text) });
}

/**
 * Prints the checkpoints under a directory on this node. An empty string means the agent's default directory.
 */
export async function listCheckpoints(
  directory: string,
  isJson: boolean,
  terminal: Terminal,
): Promise<number> {
  return withAgent(async (agent) => {
    const reply = await agent.checkpoints(directory);
    if (!reply.ok) return reportRefusal(reply.error, terminal);
    const lines = checkpointLines(reply.value.checkpoints, terminal.columns);
    if (isJson) printJson(reply.value.checkpoints, terminal);
    else terminal.print(lines.map((line) => `${line}\n`).join(''));
    return 0;
  });
}
