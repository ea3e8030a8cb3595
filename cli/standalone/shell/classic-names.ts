// Provides the command names of openMosix and BProc, for existing scripts and habits. Each command prints
// shell code (see shell-plan.ts). The code executes the equivalent krg command with translated arguments or,
// for bpstat, prints a table.
import type { NodeStatus__Output } from '../../../proto';
import type { Result } from '../../../proto/errors';
import { bpshArguments, bpstatTable } from './bpsh-arguments';
import { withAgent } from '../connection';
import { homeArguments, mosrunArguments, runonArguments, type NodeWithState } from './mosrun-arguments';
import { execCommand, krgCommand, printfCommand } from '../shell-plan';
import { reportRefusal, type Terminal, type Tool } from '../../in-agent/command';

const MPS_COLUMNS = 'pid,tty,node=NODE,stat,time,args';

/**
 * The compatibility commands by name. Each prints shell code for its wrapper script, and returns exit status
 * 0 on success, 1 if the agent is unreachable or the request is refused, and 2 for invalid arguments.
 */
export const CLASSIC_NAMES: Readonly<Record<string, Tool>> = {
  mosrun: (argv, terminal) =>
    withNodes(terminal, (nodes) => runAs(mosrunArguments(argv, nodes, Math.random), terminal)),
  runon: (argv, terminal) => withNodes(terminal, (nodes) => runAs(runonArguments(argv, nodes), terminal)),
  runhome: (argv, terminal) => Promise.resolve(runAs(homeArguments(argv), terminal)),
  nomig: (argv, terminal) => Promise.resolve(runAs(homeArguments(argv), terminal)),
  bpsh: (argv, terminal) => Promise.resolve(plan(bpshArguments(argv), 'krgsh', terminal)),
  bpstat,
  mps,
  mtop,
};

function runAs(args: Result<readonly string[]>, terminal: Terminal): number {
  return plan(args, 'krgrun', terminal);
}

function plan(args: Result<readonly string[]>, command: string, terminal: Terminal): number {
  if (!args.ok) return reportRefusal(args.error, terminal);
  terminal.print(execCommand([krgCommand(command), ...args.value]));
  return 0;
}

function withNodes(
  terminal: Terminal,
  callback: (nodes: readonly (NodeWithState & NodeStatus__Output)[]) => number,
): Promise<number> {
  return withAgent(async (agent) => {
    const reply = await agent.nodes();
    return reply.ok
      ? callback(reply.value.nodes.map((node) => ({ ...node, isUp: node.state === 'online' })))
      : reportRefusal(reply.error, terminal);
  });
}

function bpstat(argv: readonly string[], terminal: Terminal): Promise<number> {
  if (argv.length > 0) {
    terminal.printError(`${argv[0]}: options are not supported; for details, run krgadm nodes status --long`);
    return Promise.resolve(2);
  }
  return withNodes(terminal, (nodes) => {
    terminal.print(printfCommand(bpstatTable(nodes)));
    return 0;
  });
}

// Passes any ps options to krgps unchanged. Without options, selects the default mps columns.
function mps(argv: readonly string[], terminal: Terminal): Promise<number> {
  const options = argv.filter((arg) => arg !== '-');
  terminal.print(execCommand([krgCommand('krgps'), ...(options.length > 0 ? options : ['-o', MPS_COLUMNS])]));
  return Promise.resolve(0);
}

function mtop(argv: readonly string[], terminal: Terminal): Promise<number> {
  terminal.print(execCommand([krgCommand('krgtop'), ...argv]));
  return Promise.resolve(0);
}
