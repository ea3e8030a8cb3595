// `krgadm init` creates a new cluster with this machine as the first node. `krgadm join` adds this machine to
// an existing cluster.
import { rmSync } from 'node:fs';
import { hostname, networkInterfaces } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { ok, refusal, refuse, type Result } from '../../../proto/errors';
import { readClusterSize } from '../../../proto/pid';
import { isAutomaticName } from '../../../proto/automatic-modes';
import { runBootstrap, type BootstrapOptions, type CreatedNode } from './bootstrap';
import { userDirectory } from '../../../proto/user-directory';
import { CA_KEY, confirmKeyDeletion } from './ca-key';
import { withAgent } from '../connection';
import { countOnline } from '../../format/node-table';
import { reportProblems } from './doctor';
import { chooseUsers, createUserGroup, describeUsers } from './first-users';
import { install } from './install';
import { joinCommand, readToken, withToken } from './join-token';
import { needsInstalling, startService } from './service';
import type { LocalAgent } from '../../in-agent/agent-client';
import { reportRefusal, type Terminal } from '../../in-agent/command';

export interface InitOptions {
  readonly name?: string;
  readonly address?: string;
  readonly port?: string;
  /** Set up a rootless agent, which runs as the calling user and hosts only JavaScript tasks. */
  readonly user?: boolean;
}

export interface CreateClusterOptions extends InitOptions {
  readonly maxNodes?: string;
  /** The entries of `access.users`, separated by commas. */
  readonly users?: string;
}

export interface JoinOptions extends InitOptions {
  /** Must be `-`, which stands for standard input. */
  readonly token?: string;
  /** Join without a token, by approval from root on the CA node. */
  readonly request?: boolean;
  readonly authority?: string;
  readonly setClock?: boolean;
  readonly tpm?: string;
}

const PORT = 7700;
const AUTHORITY = /^[\w-]{43}$/;
const REGISTERS = /^\d{1,2}(\+\d{1,2})*$/;
const JOIN_PORT = 7701;
const TOKEN_HOURS = 24;
const PEER_WAIT_TIMEOUT_MS = 15_000;
const POLL_INTERVAL_MS = 100;
const AUTOMATIC_MIGRATION_NOTICE = `A program migrates only if you offer it, with krgrun, krgcapset, krgsh or migrate.
A migrated process dies if the node that runs it, or its home node, fails.
To balance the CPU-intensive programs of all login sessions too, run:

  sudo krgadm scheduler automatic sessions`;

/** Creates a cluster, and prints the command with which other machines join. */
export async function init(options: CreateClusterOptions, terminal: Terminal): Promise<number> {
  const address = options.address ?? findLocalAddress();
  if (address === undefined) return reportRefusal(refusal('no-local-address'), terminal);
  const size = readClusterSize(options.maxNodes ?? '63');
  if (!size.ok) return reportRefusal(size.error, terminal);
  if (options.user === true && options.users !== undefined)
    return reportRefusal(refusal('user-list-for-rootless'), terminal);
  const users = chooseUsers(options.users, process.env);
  if (!users.ok) return reportRefusal(users.error, terminal);
  const installStatus = await installIfNeeded(options, terminal);
  if (installStatus !== 0) return installStatus;
  const created = await createNode({ ...options, address }, terminal, {
    size: size.value,
    users: users.value,
  });
  if (!created.ok) return reportRefusal(created.error, terminal);
  if (options.user === true)
    return printRootlessHint(
      created.value,
      'node 1 of a new rootless cluster',
      'run `krgadm token create` to get the join command for other machines',
      terminal,
    );
  return startCluster(created.value, users.value, terminal);
}

// Starts the first node's agent, and prints how to admit more users, programs and machines.
async function startCluster(
  { name, address, port }: CreatedNode,
  users: readonly string[],
  terminal: Terminal,
): Promise<number> {
  const hasGroup = createUserGroup();
  terminal.print(
    `Created a new cluster: ${name} (${address}:${port}) is node 1.\n  Configuration:  /etc/krg/krg.toml\n  Authority key:  /etc/krg/authority/key.pem (keep it secret: it can add and remove nodes)\n  Back it up with \`krgadm ca backup FILE\`.\n`,
  );
  if (!(await startAgent(terminal))) return 1;
  await reportProblems(false, terminal);
  terminal.print(`\n${describeUsers(users, hasGroup)}\n\n${AUTOMATIC_MIGRATION_NOTICE}\n\n`);
  const token = await withAgent((agent) => agent.createToken({ hours: TOKEN_HOURS }));
  if (!token.ok) return reportRefusal(token.error, terminal);
  terminal.print(
    `To add a node, run this as root on the other machine within ${TOKEN_HOURS} hours:\n\n  ${withToken(joinCommand(token.value.address), token.value.token)}\n\nThe token admits one machine. For more machines, run \`sudo krgadm token create --uses COUNT\`.\nList the nodes with \`krgadm nodes\`.\n`,
  );
  return 0;
}

/** Joins the cluster whose CA node is at `seedAddress` (HOST:PORT). */
export async function join(seedAddress: string, options: JoinOptions, terminal: Terminal): Promise<number> {
  const seed = readSeed(seedAddress);
  if (!seed.ok) return reportRefusal(seed.error, terminal);
  const credentials = await readCredentials(options, terminal);
  if (!credentials.ok) return reportRefusal(credentials.error, terminal);
  const installStatus = await installIfNeeded(options, terminal);
  if (installStatus !== 0) return installStatus;
  const created = await createNode(options, terminal, { seed: seed.value, ...credentials.value }, (number) =>
    terminal.print(
      `This machine (${nameOf(options)}) is waiting for approval to join the cluster at ${seed.value.host}.\nRun this as root on the CA node: krgadm netboot approve ${number}\n`,
    ),
  );
  if (!created.ok) return reportRefusal(created.error, terminal);
  if (options.user === true)
    return printRootlessHint(
      created.value,
      `node ${created.value.id} of the cluster, with a rootless agent`,
      'run `krgadm nodes` to list the nodes',
      terminal,
    );
  const { id, name, address, port } = created.value;
  createUserGroup();
  terminal.print(`Joined the cluster: ${name} (${address}:${port}) is node ${id}.\n`);
  if (!(await startAgent(terminal))) return 1;
  const status = await awaitPeers(name, terminal);
  // The machine has joined, so the problems do not change the exit status. Some concern other nodes.
  await reportProblems(false, terminal);
  return status;
}

// Starts the agent, and looks for the cause if the agent does not start.
async function startAgent(terminal: Terminal): Promise<boolean> {
  const started = await startService();
  if (started.ok) terminal.print(`${started.value}\n`);
  else {
    reportRefusal(started.error, terminal);
    await reportProblems(false, terminal);
  }
  return started.ok;
}

type Credentials = Result<Pick<BootstrapOptions, 'token' | 'asking'>>;

// Returns the join token or, for a join by approval, the options that identify the cluster.
async function readCredentials(options: JoinOptions, terminal: Terminal): Promise<Credentials> {
  const { token, request, authority, setClock, tpm } = options;
  if (request === true) return readApprovalOptions(options);
  if ((authority ?? setClock ?? tpm) !== undefined) return refuse('option-needs-request');
  if (token !== '-') return refuse('token-required');
  const read = await readToken(terminal);
  return read.ok ? ok({ token: read.value }) : read;
}

function readApprovalOptions({ token, authority, setClock = false, tpm, user }: JoinOptions): Credentials {
  if (token !== undefined || user === true) return refuse('request-with-token');
  if (!AUTHORITY.test(authority ?? '')) return refuse('authority-required');
  if (tpm !== undefined && !REGISTERS.test(tpm)) return refuse('invalid-tpm-registers', { registers: tpm });
  return ok({ asking: { authority: authority ?? '', setClock, registers: tpm } });
}

// Runs `krgadm install` if the systemd unit is missing. A rootless agent needs no installation.
async function installIfNeeded({ user }: InitOptions, terminal: Terminal): Promise<number> {
  return user !== true && needsInstalling() ? install({}, terminal) : 0;
}

// Explains how to start a rootless agent. krg leaves it to the user whether and how the agent starts at
// login.
async function printRootlessHint(
  { name, address, port }: CreatedNode,
  role: string,
  nextStep: string,
  terminal: Terminal,
): Promise<number> {
  await reportProblems(true, terminal);
  terminal.print(
    `${name} (${address}:${port}) is ${role}. Start its agent:\n\n  krgd --user &\n\nThen ${nextStep}.\n`,
  );
  return 0;
}

async function createNode(
  options: InitOptions,
  terminal: Terminal,
  extraOptions: object = {},
  showApprovalCode?: (number: string) => void,
): ReturnType<typeof runBootstrap> {
  const { address, port, user } = options;
  const number = port === undefined ? PORT : Number(port);
  if (!Number.isInteger(number) || number < 1) return refuse('invalid-agent-port', { port: String(port) });
  const request = {
    name: nameOf(options),
    address,
    port: number,
    ...(user === true ? { user } : {}),
    ...extraOptions,
  };
  const created = await runBootstrap(request, showApprovalCode);
  const key = `${user === true ? userDirectory(process.env) : '/etc/krg'}/${CA_KEY}`;
  if (created.ok || created.error.code !== 'ca-key-kept' || !(await confirmKeyDeletion(key, terminal)))
    return created;
  rmSync(key);
  return runBootstrap(request, showApprovalCode);
}

function nameOf({ name }: InitOptions): string {
  return name ?? hostname().split('.')[0] ?? '';
}

async function awaitPeers(name: string, terminal: Terminal): Promise<number> {
  const deadlineMs = performance.now() + PEER_WAIT_TIMEOUT_MS;
  while (performance.now() < deadlineMs) {
    const nodes = await withAgent((agent) => agent.nodes());
    const online = nodes.ok ? countOnline(nodes.value.nodes) : 0;
    if (nodes.ok && online > 1) {
      terminal.print(`${name} is connected: ${online} of ${nodes.value.nodes.length} nodes are online.\n`);
      return copyAutomaticSettings(name, terminal, deadlineMs);
    }
    await pause(POLL_INTERVAL_MS);
  }
  terminal.printError(`${name} joined the cluster but cannot reach any other node yet.`);
  return 1;
}

// Copies the automatic migration modes from a trusted node, so that the new node follows the same rules.
async function copyAutomaticSettings(name: string, terminal: Terminal, deadlineMs: number): Promise<number> {
  do {
    const copied = await withAgent((agent) => tryCopySettings(agent, name));
    if (!copied.ok) return reportRefusal(copied.error, terminal);
    if (copied.value) return 0;
    await pause(POLL_INTERVAL_MS);
  } while (performance.now() < deadlineMs);
  terminal.printError(
    `${name} has joined, but copying the settings for automatic migration from a trusted node timed out. Compare the settings with \`krgadm scheduler\`.`,
  );
  return 1;
}

// The result is false if no trusted node has answered in time, or if the new node has not confirmed the change.
async function tryCopySettings(agent: LocalAgent, name: string): Promise<Result<boolean>> {
  const [current, members] = await Promise.all([agent.scheduler({ node: '', settings: [] }), agent.nodes()]);
  if (!members.ok) return members;
  if (!current.ok) return current;
  const fullIds = members.value.nodes.flatMap((node) => (node.worker || node.name === name ? [] : [node.id]));
  const peer = current.value.nodes.find(({ id }) => fullIds.includes(id));
  if (peer === undefined) return ok(false);
  const settings = peer.knobs.filter((knob) => isAutomaticName(knob.name));
  const done = await agent.scheduler({ node: name, settings });
  return done.ok ? ok(done.value.unreachable.length === 0) : done;
}

function readSeed(seedAddress: string): Result<{ host: string; port: number }> {
  const [, host, port] = /^([A-Za-z0-9.-]+)(?::(\d{1,5}))?$/.exec(seedAddress) ?? [];
  const number = port === undefined ? JOIN_PORT : Number(port);
  if (host === undefined || number < 1 || number > 65_535)
    return refuse('invalid-join-address', { address: JSON.stringify(seedAddress) });
  return ok({ host, port: number });
}

// Returns the first IPv4 address that is not a loopback address.
function findLocalAddress(): string | undefined {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  return all.find(({ family, internal }) => family === 'IPv4' && !internal)?.address;
}
