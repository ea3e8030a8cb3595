// The demo's cluster on a machine that cannot run a lab: three rootless agents (`krgd --user`) on loopback.
// The cluster needs only Node.js. All its files are in one private temporary directory, so the user's ~/.krg
// is not touched, and several such clusters can run at the same time.
import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, mkdirSync, mkdtempSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { createAuthority, issueNodeCertificate } from '../../agent/cluster/rpc/certificates';
import { refusal } from '../../proto/errors';
import { alias, localRange, maxNodes, type ClusterSize } from '../../proto/pid';
import { cleanUpAndThrow } from '../cleanup';
import { nodePath } from '../environment';
import { tailOf } from '../files';
import { treeFile } from '../layout';
import { usableCpus } from '../machine';
import { LabRefusal } from '../refusal';
import { openPoller } from './cluster-view';
import type { DemoCluster } from './running-cluster';
import { LOOP_TASK } from './loops';
import { startWatchdog } from './watchdog';

export const ROOTLESS_NODES = 3;

const ADDRESS = '127.0.0.1';
const READY_TIMEOUT_MS = 90_000; // an agent starts in a second, but the machine may be very busy
const POLL_INTERVAL_MS = 100;
// The path of a Unix socket has at most 107 bytes.
const MAX_TMPDIR_BYTES = 70;

interface RootlessNode {
  readonly id: number;
  readonly name: string;
  readonly address: string;
  readonly port: number;
}

/** The parts of a `DemoCluster` that depend on the agents, and the file that contains `LOOP_TASK`. */
type RootlessCluster = Omit<DemoCluster, 'loop'> & { readonly taskFile: string };

/**
 * Starts the agents with load balancing off, and resolves when the first agent has a load report from each of
 * the others. On failure, nothing is left behind.
 */
export async function startRootlessCluster(signal: AbortSignal): Promise<RootlessCluster> {
  const root = mkdtempSync(
    join(Buffer.byteLength(tmpdir()) > MAX_TMPDIR_BYTES ? '/tmp' : tmpdir(), 'krg-demo-'),
  );
  const socket = join(root, 'n1/krgd.sock');
  const taskFile = join(root, 'loop.cjs');
  const env = {
    ...process.env,
    KRG_SOCKET: socket,
    PATH: `${dirname(process.execPath)}${delimiter}${nodePath()}`,
  };
  const groups = new ProcessGroups(root);
  try {
    writeFileSync(taskFile, LOOP_TASK);
    const nodes = await planNodes();
    await writeAgentFiles(root, nodes);
    const hasOwnCpus = spawnSync('taskset', ['-p', String(process.pid)]).status === 0;
    const agents = nodes.map((node) =>
      groups.addAgent(startAgent(join(root, node.name), hasOwnCpus ? pinning(node) : [], env)),
    );
    await awaitAgents(root, agents, signal);
    return {
      socket,
      taskFile,
      hasOwnCpus,
      startShell: (script, cwd) =>
        groups.add(
          spawn('/bin/sh', ['-c', script], { cwd, env, stdio: ['ignore', 'pipe', 'pipe'], detached: true }),
        ),
      clusterPid: (pid) => (pid >= localRange(1).low && pid <= localRange(1).high ? pid : alias(1, pid)),
      stop: () => groups.remove(),
    };
  } catch (error) {
    return cleanUpAndThrow(error, () => groups.remove());
  }
}

// The processes of the cluster, each the leader of a process group, and the cluster's directory. The process
// of a task is in a group of its own, and exits when its agent does.
class ProcessGroups {
  private readonly running = new Map<number, Promise<unknown>>();
  private readonly watchdog;

  constructor(private readonly root: string) {
    this.watchdog = startWatchdog('for pid in $added; do kill -9 "-$pid"; done; rm -rf "$1"', [root]);
  }

  // Only agents are given to the watchdog. A shell may be long gone, and its tasks end with their agent.
  addAgent(child: ChildProcess): ChildProcess {
    if (child.pid !== undefined) this.watchdog.add(String(child.pid));
    return this.add(child);
  }

  add(child: ChildProcess): ChildProcess {
    const { pid } = child;
    child.on('error', () => undefined); // a failed start sets `exitCode`
    if (pid === undefined) return child;
    this.running.set(
      pid,
      once(child, 'exit').then(() => this.forget(pid)),
    );
    return child;
  }

  // A shell may have died before its children.
  private forget(pid: number): void {
    killGroup(pid);
    this.running.delete(pid);
  }

  async remove(): Promise<void> {
    for (const pid of this.running.keys()) killGroup(pid);
    await Promise.all(this.running.values());
    this.watchdog.cancel();
    rmSync(this.root, { recursive: true, force: true });
  }
}

function killGroup(leader: number): void {
  try {
    process.kill(-leader, 'SIGKILL');
  } catch {
    // The group is already empty.
  }
}

// Lets the kernel choose the ports. All ports are held at the same time, so that they differ.
async function planNodes(): Promise<RootlessNode[]> {
  const servers = Array.from({ length: ROOTLESS_NODES }, () => createServer().listen(0, ADDRESS));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const nodes = servers.map((server, index) => ({
    id: index + 1,
    name: `n${index + 1}`,
    address: ADDRESS,
    port: (server.address() as AddressInfo).port,
  }));
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return nodes;
}

async function writeAgentFiles(root: string, nodes: readonly RootlessNode[]): Promise<void> {
  const now = new Date();
  const authority = await createAuthority('krg demo', now, maxNodes() as ClusterSize);
  for (const node of nodes) {
    const folder = join(root, node.name);
    const identity = { nodeId: node.id, nodeName: node.name, address: node.address };
    const { certPem, keyPem } = await issueNodeCertificate(authority, identity, now);
    const write = (name: string, text: string): string => {
      writeFileSync(join(folder, name), text, { mode: 0o600 });
      return join(folder, name);
    };
    mkdirSync(folder);
    const config = {
      node,
      tls: {
        ca: write('ca.pem', authority.certPem),
        cert: write('cert.pem', certPem),
        key: write('key.pem', keyPem),
      },
      peers: nodes.filter((other) => other !== node),
      paths: { run: folder, state: join(folder, 'state'), lib: join(folder, 'lib') },
      balance: { enabled: false, cpus: 1, speed: 1, interactive: 'no' },
    };
    write(
      'krg.toml',
      Object.entries(config)
        .map(([key, value]) => `${key} = ${toToml(value)}\n`)
        .join(''),
    );
  }
}

// Formats a value in TOML's inline syntax, which differs from JSON only in the keys.
function toToml(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(toToml).join(', ')}]`;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  return `{ ${Object.entries(value)
    .map(([key, item]) => `${key} = ${toToml(item)}`)
    .join(', ')} }`;
}

// Returns the command prefix that confines a node, and therefore its tasks, to one CPU, as in a lab. With two
// CPUs, the first node keeps one to itself.
function pinning({ id }: RootlessNode): string[] {
  const cpus = usableCpus();
  return ['taskset', '-c', String(cpus[id - 1] ?? cpus.at(-1))];
}

function startAgent(folder: string, prefix: readonly string[], env: NodeJS.ProcessEnv): ChildProcess {
  const [program = '', ...args] = [
    ...prefix,
    treeFile('bin/krgd'),
    '--user',
    '--config',
    join(folder, 'krg.toml'),
  ];
  const log = openSync(join(folder, 'krgd.log'), 'w');
  try {
    return spawn(program, args, { cwd: '/', env, stdio: ['ignore', log, log], detached: true });
  } finally {
    closeSync(log);
  }
}

async function awaitAgents(
  root: string,
  agents: readonly ChildProcess[],
  signal: AbortSignal,
): Promise<void> {
  const socket = join(root, 'n1/krgd.sock');
  const poller = openPoller(socket);
  const endMs = performance.now() + READY_TIMEOUT_MS;
  try {
    // A call before the socket exists would make gRPC back off for a second.
    while (!existsSync(socket) || (await poller.countOnline()) < agents.length) {
      const exited = agents.findIndex(({ exitCode, signalCode }) => (exitCode ?? signalCode) !== null);
      if (exited >= 0 || performance.now() > endMs) {
        const node = `n${Math.max(0, exited) + 1}`;
        throw new LabRefusal(
          refusal('demo-agent-failed', { node, log: tailOf(join(root, node, 'krgd.log'), 3) }),
        );
      }
      await sleep(POLL_INTERVAL_MS, undefined, { signal });
    }
  } finally {
    poller.close();
  }
}
