// The names of openMosix's and BProc's tools, for scripts and fingers that know them: each becomes krg's
// command for the same thing.
import type { NodeStatus__Output } from '../../../proto';
import type { Result } from '../../../proto/errors';
import { bpshArguments, bpstatTable } from './bpsh-arguments';
import { withAgent } from '../connection';
import { homeArguments, mosrunArguments, runonArguments, type NodeWithState } from './mosrun-arguments';
import { execCommand, krgCommand, printfCommand } from '../shell-plan';
import { reportRefusal, type Terminal, type Tool } from '../../in-agent/command';

const MPS_COLUMNS = 'pid,tty,node=NODE,stat,time,args';

/**
 * By name: prints what the shell becomes. Exit status 0; 1 where the agent cannot be asked or there is no
 * such tool, 2 for bad arguments.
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

// ps's own options are krgps's business.
function mps(argv: readonly string[], terminal: Terminal): Promise<number> {
  const options = argv.filter((arg) => arg !== '-');
  terminal.print(execCommand([krgCommand('krgps'), ...(options.length > 0 ? options : ['-o', MPS_COLUMNS])]));
  return Promise.resolve(0);
}

function mtop(argv: readonly string[], terminal: Terminal): Promise<number> {
  terminal.print(execCommand([krgCommand('krgtop'), ...argv]));
  return Promise.resolve(0);
}
