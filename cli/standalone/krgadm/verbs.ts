// The words of krgadm about the cluster as a whole and who belongs to it.
import { Argument, type Command } from 'commander';
import { addNodes, waitStart } from './add';
import { clusterStatus, setBalance, startCluster, type StartOptions } from './cluster';
import { removeNodes, type DelOptions } from './del';
import {
  answerJoinRequest,
  setJoinRequestsAllowed,
  listJoinRequests,
  type ApprovalOptions,
} from './join-requests';
import { discover } from './discover';
import { expelNode, type ExpelOptions } from './expel';
import { shutDownCluster, stopCluster } from './shutdown';
import { updateImages } from './image-update';
import { init, join, type CreateClusterOptions, type JoinOptions } from './join';
import { rebootNode, upgradeCluster, type MaintenanceOptions, type UpgradeOptions } from './maintenance';
import { node, addNodeArguments } from './node';
import { nodesStatus, type NodesOptions } from '../../in-agent/krgadm/nodes';
import { createToken, listTokens, revokeToken, type TokenOptions } from './token';
import { addNodesVerb, type SelectVerb } from '../../in-agent/krgadm/query-verbs';
import { netboot, type NetbootOptions, type NetbootVerb } from './netboot';
import { wakeNodes } from './wake';
import type { Terminal } from '../../in-agent/command';

type NodesFlags = NodesOptions & ExpelOptions & DelOptions & { readonly wait?: string };

type ClusterVerb = 'status' | 'start' | 'stop' | 'wait_start' | 'poweroff' | 'reboot' | 'upgrade';
type ClusterFlags = StartOptions &
  UpgradeOptions & {
    readonly json?: boolean;
    readonly stay?: boolean;
  };

export function addCluster(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('cluster')
    .description(
      'the cluster: status (default); start moving processes by itself; stop that, with all processes at home; poweroff or reboot all nodes; upgrade one after the other; or wait_start until it is there',
    )
    .addArgument(
      new Argument('[verb]', 'what to do')
        .choices(['status', 'start', 'stop', 'wait_start', 'poweroff', 'reboot', 'upgrade'])
        .default('status'),
    )
    .option('--json', 'status: for programs')
    .option('-n, --nodes <list>', 'start: when these are there, such as 1,3-5; upgrade: only these')
    .option('-a, --await <number>', 'start: when so many are there')
    .option('--stay', 'stop: processes that have moved stay where they are')
    .option(
      '-f, --force',
      'poweroff, reboot: also when some processes cannot come home; upgrade: also when some end',
    )
    .option('--command <command>', "upgrade: what root runs on each, such as 'apt-get -y upgrade'")
    .option('--reboot', 'upgrade: reboot each after it, not only those that want it')
    .option('--wait <seconds>', 'upgrade: how long a machine may take to come back (default: 900)')
    .action((verb: ClusterVerb, options: ClusterFlags) => selectVerb(() => cluster(verb, options, terminal)));

  addNodesVerb<NodesFlags>(command, selectVerb, (verb, node, options) =>
    nodes(verb, node, options, terminal),
  );
}

function cluster(verb: ClusterVerb, options: ClusterFlags, terminal: Terminal): Promise<number> {
  switch (verb) {
    case 'status':
      return clusterStatus(terminal, options);
    case 'start':
      return startCluster(options, terminal);
    case 'stop':
      return options.stay === true ? setBalance(false, terminal) : stopCluster(terminal);
    case 'wait_start':
      return waitStart(terminal);
    case 'upgrade':
      return upgradeCluster(options, terminal);
    default:
      return shutDownCluster(verb, options.force === true, terminal);
  }
}

export function addNode(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  addNodeArguments(
    command
      .command('node')
      .description(
        'one node: who may leave it and come to it by itself (stay, lstay, block, quiet, each taken back by no...), expel, bring, and what there is to know of it; mosctl does the same',
      ),
  ).action((verb: string, args: string[]) => selectVerb(() => node([verb, ...args], terminal)));
}

function nodes(
  verb: string,
  node: string | undefined,
  options: NodesFlags,
  terminal: Terminal,
): Promise<number> {
  if (verb === 'reboot') return rebootNode(node, options, terminal);
  if (verb === 'expel') return expelNode(node ?? '', options, terminal);
  if (verb === 'wake') return wakeNodes(options.nodes, terminal);
  if (verb === 'add') return addNodes(options, terminal);
  return verb === 'del' ? removeNodes(options, terminal) : nodesStatus(options, terminal);
}

export function addMembership(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  addNodeOptions(command.command('init').description('make this machine the first node of a new cluster'))
    .option(
      '--max-nodes <63|127|255>',
      'how many nodes it can ever have, by default 63; with more each has fewer PIDs to give (docs/pids.md)',
    )
    .action((options: CreateClusterOptions) => selectVerb(() => init(options, terminal)));

  addNodeOptions(
    command
      .command('join')
      .description('make this machine a node of a cluster that is there')
      .argument('<host:port>', 'its first node, as krgadm init and krgadm token create print it')
      .option('--token <token>', 'what lets it in; - reads it from stdin')
      .option('--request', 'without a token: root of the first node lets it in, by the number that is shown')
      .option(
        '--authority <fingerprint>',
        'with --request: of the cluster, as krgadm netboot allow prints it',
      )
      .option('--set-clock', 'with --request: where the clock is far off, set it by that of the cluster')
      .option(
        '--tpm <registers>',
        'with --request: what the TPM has of the start, such as 4+8+9, by which root can have this machine remembered',
      ),
  ).action((seedAddress: string, options: JoinOptions) =>
    selectVerb(() => join(seedAddress, options, terminal)),
  );

  command
    .command('discover')
    .description('find the clusters on the local network that take machines in')
    .action(() => selectVerb(() => discover(terminal)));

  command
    .command('token')
    .description('what machines need to join: list (default), create or revoke; on the first node')
    .addArgument(new Argument('[verb]', 'what to do').choices(['list', 'create', 'revoke']).default('list'))
    .argument('[id]', 'of revoke: which')
    .option('--hours <hours>', 'create: how long it is good, by default 24')
    .option('--once', 'create: for one machine')
    .option(
      '--user <name>',
      'create: not for machines, but for agents of this user without root (krgd --user), which host his tasks and nothing else',
    )
    .option(
      '--untrusted',
      'create: for machines that compute for others and have no say, such as those in a classroom',
    )
    .action((verb: string, id: string | undefined, options: TokenOptions) =>
      selectVerb(() => {
        if (verb === 'create') return createToken(options, terminal);
        return verb === 'revoke' ? revokeToken(id, terminal) : listTokens(terminal);
      }),
    );
}

export function addNetboot(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('netboot')
    .description(
      'machines that boot from the network, and others that ask to join without a token: start serving them, stop that, status (default); list those that ask, approve or deny one; forget a node that was approved once for all; allow machines to ask, or forbid it; update those that run an older image; on the first node',
    )
    .addArgument(
      new Argument('[verb]', 'what to do')
        .choices([
          ...['status', 'start', 'stop', 'list', 'approve', 'deny', 'forget'],
          ...['allow', 'forbid', 'update'],
        ])
        .default('status'),
    )
    .argument('[number]', 'of approve and deny: what the machine shows; of forget: the node')
    .option('--interface <name>', 'start: where they are; by default where the address of this node is')
    .option('--all [count]', 'approve, deny, forget: whoever asks, or all; of approve so many')
    .option('--for <span>', 'approve: with --all, for how long, such as 10m')
    .option(
      '--remember',
      'approve: after its next starts the machine is let in by itself, if its TPM vouches for it',
    )
    .option('-f, --force', 'update: also when some programs end with a machine')
    .option('--wait <seconds>', 'update: how long a machine may take to come back (default: 900)')
    .action(
      (
        verb: string,
        number: string | undefined,
        options: NetbootOptions & ApprovalOptions & MaintenanceOptions,
      ) =>
        selectVerb(() => {
          if (verb === 'approve' || verb === 'deny' || verb === 'forget')
            return answerJoinRequest(verb, number, options, terminal);
          if (verb === 'list') return listJoinRequests(terminal);
          if (verb === 'allow' || verb === 'forbid')
            return setJoinRequestsAllowed(verb === 'allow', terminal);
          return verb === 'update'
            ? updateImages(options, terminal)
            : netboot(verb as NetbootVerb, options, terminal);
        }),
    );
}

function addNodeOptions(command: Command): Command {
  return command
    .option('--name <name>', 'of the node; by default the host name')
    .option(
      '--address <address>',
      'what the others dial; by default the address of this machine, when it joins the one by which it reaches the first node',
    )
    .option('--port <port>', 'of the agent, by default 7700; machines join on the next one')
    .option('--user', 'not the machine: an agent of your own (krgd --user), without root, for tasks');
}
