// krgsh: a login shell whose children may migrate, a replacement for rsh and ssh, and a way to run a command
// on several nodes. This module only prints shell code, which the wrapper script bin/krgsh evaluates (see
// shell-plan.ts).
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import { withAgent } from '../connection';
import { callerAccount } from './account';
import { parseKrgsh, type AddressedNode, type KrgshRequest } from './krgsh-arguments';
import { isRootlessNode } from '../../format/node-table';
import { execCommand, krgCommand, quote, quoting } from '../shell-plan';
import { isUsageError, reportRefusal, type Terminal } from '../../in-agent/command';
import { answerHelp, newCommand } from '../../in-agent/command-line';
import { NO_INSPECTOR_FLAG } from '../../../proto/inspector-signal';

// Closes all descriptors above 2 and then executes the command, as ssh does at startup. Parallel job
// launchers leak their listening sockets, and a process that holds such a socket cannot run on another node.
const CLOSE_FDS_AND_EXEC =
  'for fd in /proc/$$/fd/*; do fd=${fd##*/}; [ "$fd" -le 2 ] || eval "exec $fd>&-"; done; exec "$@"';

// krg-parent runs an rsh-style command, and hangs up its remaining processes if a signal ends the command.
const PARENT = join(__dirname, '../../../../native/build/krg-parent');
// Another node may have krg in another directory.
const EXEC_IF_PRESENT = '[ -x "$1" ] || shift; exec "$@"';

/**
 * Prints the shell code for the wrapper script. Returns exit status 0, or the status for the refusal if the
 * arguments are invalid or the agent is unreachable. A login shell (no arguments) starts even without an
 * agent.
 */
export async function krgsh(argv: readonly string[], terminal: Terminal): Promise<number> {
  const done = answerHelp(krgshCommand(quoting(terminal)), argv, terminal);
  if (done !== undefined) return done;
  return withAgent(async (agent) => {
    const reply = await agent.nodes();
    if (!reply.ok) {
      const parsed = parseKrgsh(argv, []);
      const refused = reportRefusal(
        !parsed.ok && isUsageError(parsed.error) ? parsed.error : reply.error,
        terminal,
      );
      if (argv.length > 0) return refused;
      terminal.print(execCommand([callerAccount().shell, '-l'])); // do not lock out a user whose login shell is krgsh
      return 0;
    }
    const nodes = reply.value.nodes.map((node) => ({
      id: node.id,
      name: node.name,
      address: node.address.replace(/:\d+$/, ''),
      worker: node.worker,
      admission: node.admission,
      runsCommands: node.state === 'online' && !isRootlessNode(node),
    }));
    const request = parseKrgsh(argv, nodes);
    if (!request.ok) return reportRefusal(request.error, terminal);
    const bootId = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
    const localNode = reply.value.nodes.find((node) => node.bootId === bootId);
    terminal.print(planFor(request.value, nodes, localNode?.id));
    return 0;
  });
}

function krgshCommand(terminal: Terminal): Command {
  return newCommand('krgsh', 'Run a command or a login shell on the nodes of the cluster.', terminal)
    .usage(
      '[-n NODE] [COMMAND [ARGUMENT]...]\n   or: krgsh NODE [COMMAND...]          like rsh and ssh\n   or: krgsh {-a | NODES} [-p] [-s] COMMAND...',
    )
    .argument('[nodes]', 'a node, or a list such as 1,3-5')
    .argument('[command...]', 'default: a login shell whose children may migrate')
    .option('-n <node>', 'run on this node (ID, name or address); default: krg chooses')
    .option('-a', 'run on all online nodes')
    .option('-p', 'with several nodes: prefix each line with the node name')
    .option('-s', 'with several nodes: print the output one node at a time')
    .option('--files <home|node>', 'home: use the files of this node instead of the remote node')
    .option('--network <home|node>', 'home, with --files home: also use the network of this node')
    .addHelpText('after', '\nOther options of rsh and ssh are accepted and ignored.');
}

function planFor(
  request: KrgshRequest,
  nodes: readonly (AddressedNode & { readonly runsCommands: boolean })[],
  localNodeId: number | undefined,
): string {
  switch (request.form) {
    case 'many': {
      const targets =
        request.nodes === 'all' ? nodes.filter(({ runsCommands }) => runsCommands) : request.nodes;
      const flags = [
        ...(request.isPrefixed ? ['--prefix'] : []),
        ...(request.isSequential ? ['--sequential'] : []),
      ];
      return execCommand([
        process.execPath,
        NO_INSPECTOR_FLAG,
        `${__dirname}/fan-out-main.js`,
        ...flags,
        request.files,
        request.network,
        targets.map(({ name }) => name).join(','),
        ...request.command,
      ]);
    }
    case 'one':
      return planSingleNode(request, localNodeId);
  }
}

function planSingleNode(
  { node, isRemote, files, network, command }: Extract<KrgshRequest, { form: 'one' }>,
  localNodeId: number | undefined,
): string {
  const { home, name, shell: login } = callerAccount();
  const placementArgs =
    node === undefined ? [] : ['--node', String(node.id), '--files', files, '--network', network];
  const run = [krgCommand('krgrun'), ...placementArgs, '--'];
  if (command.length > 0 && !isRemote) return execCommand([...run, ...command]);
  const isLocal = node !== undefined && node.id === localNodeId;
  const runWithParent = isLocal
    ? [PARENT, ...run]
    : [...run, '/bin/sh', '-c', EXEC_IF_PRESENT, 'krgsh', PARENT];
  if (command.length > 0)
    return `cd ${quote(home)}; ${execCommand(['bash', '-c', CLOSE_FDS_AND_EXEC, 'krgsh', 'env', ...remoteEnvironment(login, home, name), ...runWithParent, login, '-c', command.join(' ')])}`;
  // Without a node, the login shell stays on the node of its terminal. CAN_MIGRATE is set only as an
  // inheritable capability, so only the shell's children may migrate.
  if (node === undefined)
    return `${quote(krgCommand('krgcapset'))} -k $$ -d +CAN_MIGRATE || exit; ${execCommand([login, '-l'])}`;
  return execCommand([...run, login, '-l']);
}

// Returns the arguments of env(1) for an rsh-style command. The environment is the one that rshd sets, except
// that PATH is the caller's, because the nodes are expected to have the same programs.
function remoteEnvironment(shell: string, home: string, user: string): readonly string[] {
  const {
    PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
    TERM,
    KRG_SOCKET,
  } = process.env;
  const inherited = Object.entries({ TERM, KRG_SOCKET }).flatMap(([name, value]) =>
    value === undefined ? [] : [`${name}=${value}`],
  );
  return [
    '-i',
    `HOME=${home}`,
    `SHELL=${shell}`,
    `USER=${user}`,
    `LOGNAME=${user}`,
    `PATH=${PATH}`,
    ...inherited,
  ];
}
