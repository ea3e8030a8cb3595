// Provides the command names of openMosix and BProc, for existing scripts and habits. Each command prints
// shell code (see shell-plan.ts). The code executes the equivalent krg command with translated arguments or,
// for bpstat, prints a table.
import type { Command } from 'commander';
import { ok, type Result } from '../../../proto/errors';
import { bprocStatus, bpshArguments, bpstatTable } from './bpsh-arguments';
import { withAgent } from '../connection';
import { homeArguments, mosrunArguments, runonArguments, type NodeWithState } from './mosrun-arguments';
import { execCommand, krgCommand, quoting } from '../shell-plan';
import { isUsageError, printJson, reportRefusal, type Terminal, type Tool } from '../../in-agent/command';
import { answerHelp, newCommand, parseArguments } from '../../in-agent/command-line';
import { krgpsCommand } from '../../in-agent/krgps';
import { krgtopCommand } from '../processes/proc-view-commands';

const MPS_COLUMNS = 'pid,tty,node=NODE,stat,time,args';
const COMMAND_ARGUMENT = ['<command...>', 'the program and its arguments'] as const;

type Arguments = Result<readonly string[]>;

/**
 * The compatibility commands by name. Each prints shell code for its wrapper script, and returns exit status
 * 0 on success, 1 if the agent is unreachable or the request is refused, and 2 for invalid arguments.
 */
export const CLASSIC_NAMES: Readonly<Record<string, Tool>> = {
  mosrun: withHelp(mosrunCommand, (argv, terminal) =>
    runWithNodes((nodes) => mosrunArguments(argv, nodes, Math.random), terminal),
  ),
  runon: withHelp(runonCommand, (argv, terminal) =>
    runWithNodes((nodes) => runonArguments(argv, nodes), terminal),
  ),
  runhome: homeTool('runhome'),
  nomig: homeTool('nomig'),
  bpsh: withHelp(bpshCommand, (argv, terminal) => plan(bpshArguments(argv), 'krgsh', terminal)),
  bpstat,
  mps: withHelp((terminal) => krgpsCommand('mps', terminal), mps),
  mtop: withHelp(
    (terminal) => krgtopCommand('mtop', terminal),
    (argv, terminal) => plan(ok(argv), 'krgtop', terminal),
  ),
};

// Returns a tool that answers --help and --version from the definition, and otherwise calls `translate`.
function withHelp(
  define: (terminal: Terminal) => Command,
  translate: (argv: readonly string[], terminal: Terminal) => number | Promise<number>,
): Tool {
  return async (argv, terminal) =>
    answerHelp(define(quoting(terminal)), argv, terminal) ?? translate(argv, terminal);
}

function homeTool(name: string): Tool {
  const description = 'Run a command that stays on this node, like krgrun --home --lock.';
  return withHelp(
    (terminal) => newCommand(name, description, terminal).argument(...COMMAND_ARGUMENT),
    (argv, terminal) => plan(homeArguments(argv), 'krgrun', terminal),
  );
}

function mosrunCommand(terminal: Terminal): Command {
  return newCommand(
    'mosrun',
    'Run a command that can migrate. This is the openMosix name for krgrun.',
    terminal,
  )
    .helpOption('--help', 'print this help and exit')
    .usage('[-h | -NODE | -jNODES [-F] | -b] [-l | -L] <command...>')
    .argument(...COMMAND_ARGUMENT)
    .option('-h', 'start on this node')
    .option('-j <nodes>', 'start on a random online node of a list such as 1-3,5; -2 is short for -j2')
    .option('-F', 'if no requested node is online, start on the best node')
    .option('-b', 'start on the node that offers the most CPU time')
    .option('-L', 'lock the command to its starting node (the default with -h or a node)')
    .option('-l', 'allow migration')
    .addHelpText('after', '\nAccepted and ignored: -c, -i, -n, -s, -f, -q, -Q, -t N, -d N');
}

function runonCommand(terminal: Terminal): Command {
  return newCommand('runon', 'Run a command that stays on one node and uses its files and network.', terminal)
    .argument('<node>', 'ID or name of the node')
    .argument(...COMMAND_ARGUMENT);
}

function bpshCommand(terminal: Terminal): Command {
  return newCommand('bpsh', 'Run a command on several nodes. This is the BProc name for krgsh.', terminal)
    .usage('[-ps] {-a | -A | NODES} <command...>')
    .argument('[nodes]', 'a list such as 1,3-5')
    .argument('[command...]', 'the program and its arguments')
    .option('-a', 'run on all online nodes')
    .option('-A', 'same as -a')
    .option('-p', 'prefix each output line with the node name')
    .option('-s', 'print the output one node at a time')
    .addHelpText('after', '\nAccepted and ignored: -n, -N, -L, -d');
}

function plan(args: Arguments, command: string, terminal: Terminal): number {
  if (!args.ok) return reportRefusal(args.error, terminal);
  terminal.print(execCommand([krgCommand(command), ...args.value]));
  return 0;
}

// Plans krgrun with arguments that depend on the nodes. A usage error is reported even without an agent.
async function runWithNodes(
  translate: (nodes: readonly NodeWithState[]) => Arguments,
  terminal: Terminal,
): Promise<number> {
  const reply = await withAgent((agent) => agent.nodes());
  const nodes = reply.ok ? reply.value.nodes : [];
  const args = translate(nodes.map((node) => ({ ...node, isUp: node.state === 'online' })));
  return plan(reply.ok || (!args.ok && isUsageError(args.error)) ? args : reply, 'krgrun', terminal);
}

async function bpstat(argv: readonly string[], planTerminal: Terminal): Promise<number> {
  const terminal = quoting(planTerminal);
  const command = newCommand(
    'bpstat',
    'Show which nodes are up, as in BProc. For details, run krgadm nodes --long.',
    terminal,
  ).option('--json', 'print JSON');
  const done = parseArguments(command, argv, terminal);
  if (done !== undefined) return done;
  const reply = await withAgent((agent) => agent.nodes());
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  const { nodes } = reply.value;
  if (command.opts<{ json?: boolean }>().json !== true) terminal.print(bpstatTable(nodes));
  else
    printJson(
      nodes.map(({ id, name, state }) => ({ id, name, status: bprocStatus(state) })),
      terminal,
    );
  return 0;
}

// Passes any ps options to krgps unchanged. Without options, selects the default mps columns.
function mps(argv: readonly string[], terminal: Terminal): number {
  const options = argv.filter((arg) => arg !== '-');
  return plan(ok(options.length > 0 ? options : ['-o', MPS_COLUMNS]), 'krgps', terminal);
}
