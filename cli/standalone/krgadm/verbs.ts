// Registers the krgadm subcommands (verbs) that manage the cluster, its nodes and its membership, and
// dispatches each verb to its implementation.
import type { Command } from 'commander';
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
import { addNodeVerbs, drainBeforeDeadline, type DeadlineOptions } from './node';
import { nodesStatus, type NodesOptions } from '../../in-agent/krgadm/nodes';
import { createToken, listTokens, revokeToken, type TokenOptions } from './token';
import { addNodesVerb, type SelectVerb } from '../../in-agent/krgadm/query-verbs';
import { netboot, type NetbootOptions } from './netboot';
import { wakeNodes } from './wake';
import type { JsonOption, Terminal } from '../../in-agent/command';
import { asDefault } from '../../in-agent/command-line';

type NodesFlags = NodesOptions & ExpelOptions & DeadlineOptions & DelOptions & { readonly wait?: string };

/** Registers `krgadm cluster` and `krgadm nodes`. */
export function addCluster(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  const cluster = command
    .command('cluster')
    .description('show, start, stop, reboot or upgrade the whole cluster');
  asDefault(cluster.command('status').description('show whether the cluster is up'))
    .option('--json', 'print JSON')
    .action((options: JsonOption) => selectVerb(() => clusterStatus(terminal, options)));
  cluster
    .command('start')
    .description('enable automatic migration')
    .option('-n, --nodes <nodes>', 'first wait for these nodes, such as 1,3-5')
    .option('-a, --await <number>', 'first wait until this many nodes are online')
    .action((options: StartOptions) => selectVerb(() => startCluster(options, terminal)));
  cluster
    .command('stop')
    .description('bring all processes home and disable automatic migration')
    .option('--stay', 'leave migrated processes on their current nodes')
    .action(({ stay }: { stay?: boolean }) =>
      selectVerb(() => (stay === true ? setBalance(false, terminal) : stopCluster(terminal))),
    );
  cluster
    .command('wait_start')
    .description('wait until the local agent is up')
    .action(() => selectVerb(() => waitStart(terminal)));
  for (const [verb, action] of [
    ['poweroff', 'power off'],
    ['reboot', 'reboot'],
  ] as const)
    cluster
      .command(verb)
      .description(`bring all processes home, then ${action} all nodes`)
      .option('-f, --force', 'continue if processes cannot return home')
      .action(({ force }: { force?: boolean }) =>
        selectVerb(() => shutDownCluster(verb, force === true, terminal)),
      );
  cluster
    .command('upgrade')
    .description('drain and upgrade the nodes, one at a time')
    .option('--command <shell command>', "command to run as root on each node, such as 'apt-get -y upgrade'")
    .option('-n, --nodes <nodes>', 'only these nodes, such as 1,3-5,node7')
    .option('--reboot', 'reboot every node, not only those that require it')
    .option('-f, --force', 'continue if processes would be killed')
    .option('--wait <seconds>', 'timeout for each reboot (default: 900)')
    .action((options: UpgradeOptions) => selectVerb(() => upgradeCluster(options, terminal)));

  addNodesVerb<NodesFlags>(command, selectVerb, (verb, node, options) =>
    nodes(verb, node, options, terminal),
  );
}

/** Registers `krgadm node`. */
export function addNode(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  const group = command.command('node').description('query one node, or set its switches, as mosctl does');
  addNodeVerbs(group, terminal, selectVerb);
}

function nodes(
  verb: string,
  node: string | undefined,
  options: NodesFlags,
  terminal: Terminal,
): Promise<number> {
  if (verb === 'reboot') return rebootNode(node ?? '', options, terminal);
  if (verb === 'expel') return expelNode(node ?? '', options, terminal);
  if (verb === 'drain') return drainBeforeDeadline(node, options, terminal);
  if (verb === 'wake') return wakeNodes(options.nodes, terminal);
  if (verb === 'add') return addNodes(options, terminal);
  return verb === 'del' ? removeNodes(options, terminal) : nodesStatus(options, terminal);
}

/** Registers `krgadm init`, `join`, `discover` and `token`. */
export function addMembership(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  addNodeOptions(
    command.command('init').description('create a new cluster with this machine as its first node'),
  )
    .option(
      '--max-nodes <63|127|255>',
      'maximum number of node IDs, fixed for the life of the cluster (default: 63); more nodes leave fewer PIDs for each',
    )
    .option(
      '--users <list>',
      "who may use krg, such as 'ann,@staff' or '*' (default: the user who ran sudo, and the group krg)",
    )
    .action((options: CreateClusterOptions) => selectVerb(() => init(options, terminal)));

  addNodeOptions(
    command
      .command('join')
      .description('join this machine to an existing cluster')
      .argument('<host:port>', 'address of the CA node, as printed by krgadm init or krgadm token create')
      .option('--token <->', 'read the join token from stdin, with a prompt on a terminal')
      .option('--request', 'join without a token: show a code and wait for approval on the CA node')
      .option(
        '--authority <fingerprint>',
        "with --request: fingerprint of the cluster's authority, as printed by krgadm netboot allow",
      )
      .option('--set-clock', 'with --request: set the clock from the CA node if it is far off')
      .option(
        '--tpm <registers>',
        'with --request: TPM PCRs, such as 4+8+9, that attest this machine for krgadm netboot approve --remember',
      ),
  ).action((seedAddress: string, options: JoinOptions) =>
    selectVerb(() => join(seedAddress, options, terminal)),
  );

  command
    .command('discover')
    .description('find clusters on the local network that accept new nodes')
    .option('--json', 'print JSON')
    .action((options: JsonOption) => selectVerb(() => discover(options, terminal)));

  const token = command.command('token').description('list, create or revoke join tokens, on the CA node');
  asDefault(token.command('list').description('list the valid tokens'))
    .option('--json', 'print JSON')
    .action((options: JsonOption) => selectVerb(() => listTokens(options, terminal)));
  token
    .command('create')
    .description('create a token and print the join command')
    .option('--hours <hours>', 'lifetime of the token (default: 24)')
    .option('--uses <count>', 'number of machines to admit (default: 1)')
    .option('--once', 'admit only one machine, like --uses 1')
    .option(
      '--user <user>',
      "admit rootless agents of this user (krgd --user), which run only that user's tasks",
    )
    .option(
      '--worker',
      "admit workers, which run users' processes but are no home nodes; whoever controls a worker can act as those users",
    )
    .option('--json', 'print JSON')
    .action((options: TokenOptions) => selectVerb(() => createToken(options, terminal)));
  token
    .command('revoke')
    .description('revoke a token')
    .argument('<id>', 'ID of the token, as shown by krgadm token list')
    .action((id: string) => selectVerb(() => revokeToken(id, terminal)));
}

/** Registers `krgadm netboot`. */
export function addNetboot(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  const group = command
    .command('netboot')
    .description('manage network boot and join requests, on the CA node');
  asDefault(group.command('status').description('show whether and where the boot image is served'))
    .option('--json', 'print JSON')
    .action((options: NetbootOptions) => selectVerb(() => netboot('status', options, terminal)));
  group
    .command('start')
    .description('serve the boot image by PXE')
    .option('--interface <name>', "network interface to serve (default: the one with this node's address)")
    .option('--dhcp', 'also assign addresses, on a network without a DHCP server')
    .option('--dhcp-range <first-last>', 'addresses to assign; implies --dhcp (default: half of the subnet)')
    .action((options: NetbootOptions) => selectVerb(() => netboot('start', options, terminal)));
  group
    .command('stop')
    .description('stop serving the boot image and accepting join requests')
    .action(() => selectVerb(() => netboot('stop', {}, terminal)));
  addJoinRequestVerbs(group, terminal, selectVerb);
  group
    .command('update')
    .description('reboot the nodes that run an older image, one at a time')
    .option('-f, --force', 'continue if the reboot would kill processes')
    .option('--wait <seconds>', 'timeout for each reboot (default: 900)')
    .action((options: MaintenanceOptions) => selectVerb(() => updateImages(options, terminal)));
}

function addJoinRequestVerbs(group: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  const addAnswer = (verb: 'approve' | 'deny' | 'forget', description: string): Command =>
    group
      .command(verb)
      .description(description)
      .action((code: string | undefined, options: ApprovalOptions) =>
        selectVerb(() => answerJoinRequest(verb, code, options, terminal)),
      );

  group
    .command('list')
    .description('list the pending join requests')
    .option('--json', 'print JSON')
    .action((options: JsonOption) => selectVerb(() => listJoinRequests(options, terminal)));
  addAnswer(
    'approve',
    'admit a machine as a worker; whoever controls the machine can act as every user whose process runs there',
  )
    .argument('[code]', 'the approval code that the machine shows')
    .option('--all [count]', 'approve up to this many machines automatically')
    .option('--for <span>', 'with --all: how long to approve automatically, such as 10m')
    .option('--remember', 'approve the machine automatically after later reboots, by TPM attestation');
  addAnswer('deny', 'reject a join request')
    .argument('[code]', 'the approval code that the machine shows')
    .option('--all', 'reject all requests, and stop approving automatically');
  addAnswer('forget', 'stop approving a remembered machine automatically')
    .argument('[node]', 'the node to forget')
    .option('--all', 'forget all machines');
  group
    .command('allow')
    .description('accept join requests; each request still needs approval')
    .action(() => selectVerb(() => setJoinRequestsAllowed(true, terminal)));
  group
    .command('forbid')
    .description('stop accepting join requests')
    .action(() => selectVerb(() => setJoinRequestsAllowed(false, terminal)));
}

function addNodeOptions(command: Command): Command {
  return command
    .option('--name <name>', 'node name (default: the host name)')
    .option(
      '--address <address>',
      "address at which other nodes reach this node (default: this machine's address; for join, the one that reaches the CA node)",
    )
    .option('--port <port>', 'port of the agent (default: 7700); the join port is this port plus 1')
    .option('--user', 'set up a rootless agent (krgd --user), which migrates only tasks');
}
