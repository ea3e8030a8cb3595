// Registers the krgadm subcommands (verbs) that manage the cluster, its nodes and its membership, and
// dispatches each verb to its implementation.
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

/** Registers `krgadm cluster` and `krgadm nodes`. */
export function addCluster(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('cluster')
    .description(
      'manage the cluster: show its status (default), start automatic migration, stop it and bring all processes home, poweroff or reboot all nodes, upgrade them one at a time, or wait_start until the agent is up',
    )
    .addArgument(
      new Argument('[verb]', 'action to perform')
        .choices(['status', 'start', 'stop', 'wait_start', 'poweroff', 'reboot', 'upgrade'])
        .default('status'),
    )
    .option('--json', 'status: print JSON')
    .option('-n, --nodes <list>', 'start: wait for these nodes, such as 1,3-5; upgrade: only these nodes')
    .option('-a, --await <number>', 'start: wait until this many nodes are online')
    .option('--stay', 'stop: leave migrated processes on their current nodes')
    .option(
      '-f, --force',
      'poweroff, reboot: continue if processes cannot return home; upgrade: continue if processes would be killed',
    )
    .option(
      '--command <command>',
      "upgrade: command to run as root on each node, such as 'apt-get -y upgrade'",
    )
    .option('--reboot', 'upgrade: reboot every node, not only those that require it')
    .option('--wait <seconds>', 'upgrade: timeout for each reboot (default: 900)')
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

/** Registers `krgadm node`. */
export function addNode(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  addNodeArguments(
    command
      .command('node')
      .description(
        'control one node: restrict automatic migration (stay, lstay, block, quiet; prefix "no" to undo), expel guests, bring processes home, or query its state; same as mosctl',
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

/** Registers `krgadm init`, `join`, `discover` and `token`. */
export function addMembership(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  addNodeOptions(
    command.command('init').description('create a new cluster with this machine as its first node'),
  )
    .option(
      '--max-nodes <63|127|255>',
      'maximum number of node IDs, fixed for the life of the cluster (default: 63); more nodes leave fewer PIDs for each',
    )
    .action((options: CreateClusterOptions) => selectVerb(() => init(options, terminal)));

  addNodeOptions(
    command
      .command('join')
      .description('join this machine to an existing cluster')
      .argument('<host:port>', 'address of the first node, as printed by krgadm init or krgadm token create')
      .option('--token <token>', 'join token; - reads it from stdin')
      .option('--request', 'join without a token: show a code and wait for approval on the first node')
      .option(
        '--authority <fingerprint>',
        "with --request: fingerprint of the cluster's authority, as printed by krgadm netboot allow",
      )
      .option('--set-clock', 'with --request: set the clock from the first node if it is far off')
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
    .action(() => selectVerb(() => discover(terminal)));

  command
    .command('token')
    .description('list (default), create or revoke join tokens; run on the first node')
    .addArgument(
      new Argument('[verb]', 'action to perform').choices(['list', 'create', 'revoke']).default('list'),
    )
    .argument('[id]', 'revoke: the token or its ID')
    .option('--hours <hours>', 'create: lifetime of the token (default: 24)')
    .option('--once', 'create: admit only one machine')
    .option(
      '--user <name>',
      "create: admit rootless agents of this user (krgd --user), which run only that user's tasks",
    )
    .option(
      '--untrusted',
      'create: admit untrusted nodes, such as classroom PCs, which run guests but cannot control other nodes',
    )
    .action((verb: string, id: string | undefined, options: TokenOptions) =>
      selectVerb(() => {
        if (verb === 'create') return createToken(options, terminal);
        return verb === 'revoke' ? revokeToken(id, terminal) : listTokens(terminal);
      }),
    );
}

/** Registers `krgadm netboot`. */
export function addNetboot(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('netboot')
    .description(
      'manage network boot and join requests, on the first node: start, stop or show the status (default) of network boot; list, approve or deny requests; allow or forbid new requests; forget a remembered machine; update nodes that run an older image',
    )
    .addArgument(
      new Argument('[verb]', 'action to perform')
        .choices([
          ...['status', 'start', 'stop', 'list', 'approve', 'deny', 'forget'],
          ...['allow', 'forbid', 'update'],
        ])
        .default('status'),
    )
    .argument('[code]', 'approve, deny: the approval code that the machine shows; forget: the node')
    .option(
      '--interface <name>',
      "start: network interface to serve (default: the one with this node's address)",
    )
    .option(
      '--all [count]',
      'deny, forget: apply to all machines; approve: approve up to this many machines automatically',
    )
    .option('--for <span>', 'approve: with --all, how long to approve automatically, such as 10m')
    .option(
      '--remember',
      'approve: approve the machine automatically after later reboots, by TPM attestation',
    )
    .option('-f, --force', 'update: continue if the reboot would kill processes')
    .option('--wait <seconds>', 'update: timeout for each reboot (default: 900)')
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
    .option('--name <name>', 'node name (default: the host name)')
    .option(
      '--address <address>',
      "address at which other nodes reach this node (default: this machine's address; for join, the one that reaches the first node)",
    )
    .option('--port <port>', 'port of the agent (default: 7700); the join port is this port plus 1')
    .option('--user', 'set up a rootless agent (krgd --user), which migrates only tasks');
}
