// Boots and kills the virtual nodes of a lab. Also boots the hub, a minimal pseudo-node whose network
// namespace holds the bridge between the nodes.
import { existsSync, mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { NODE_FLAGS } from '../agent/platform/config/node-flags';
import { refusal } from '../proto/errors';
import { localRange, pidMax, setClusterSize } from '../proto/pid';
import { destroyCgroup, makeCgroup } from './cgroups';
import { nodeEnvironment } from './environment';
import {
  criuCommand,
  labCgroup,
  nodeFiles,
  nodeFolder,
  nodePersistentDir,
  nodeLog,
  treeFile,
} from './layout';
import { canAssignPidRanges, hasPidMaxPerNamespace } from './machine';
import {
  connect,
  failedStart,
  launchHub,
  launchNode,
  dropPacketsTo,
  makeBridge,
  type Launch,
  type Launched,
} from './namespaces';
import { haveEnded, identify, isRunning, killProcess, type ProcessIdentity } from './processes';
import { LabRefusal } from './refusal';
import { findNode, HUB, readPartitions, runningInit, writeInit, type Lab, type LabNode } from './state';

/** The path of krg.toml inside a node. */
export const NODE_CONFIG = '/run/krg/krg.toml';
/**
 * The path of krg.toml inside a bare node (a node started without a cluster), where `krgadm init` or `krgadm
 * join` writes the file.
 */
const BARE_CONFIG = '/etc/krg/krg.toml';

/** Starts the hub, and resolves when nodes can connect. */
export async function bootHub(lab: Lab, signal?: AbortSignal): Promise<void> {
  mkdirSync(nodeFolder(lab.name, HUB), { recursive: true });
  const command = [treeFile('native/build/krg-init'), '--ready', '3'];
  if (lab.latencyUs > 0) {
    const delaySwitch = treeFile('native/build/krg-lab-switch');
    command.push('--respawn', '--', delaySwitch, String(lab.nodes.length), String(lab.latencyUs));
  }
  const launched = launchHub(launchOf(lab, HUB, command));
  await finishBoot(
    lab,
    HUB,
    launched,
    (init) => {
      makeBridge(init.pid, lab.latencyUs > 0 ? 'down' : 'up');
    },
    signal,
  );
}

/**
 * Boots a node that is down. Resolves when the node's init is ready to reap children and the network is up.
 */
export async function bootNode(lab: Lab, node: LabNode, signal?: AbortSignal): Promise<void> {
  const hub = runningInit(lab.name, HUB);
  if (hub === undefined) throw new LabRefusal(refusal('lab-network-lost', { name: lab.name }));
  for (const folder of [nodeFiles(lab.name, node.name), nodePersistentDir(lab.name, node.name)])
    mkdirSync(folder, { recursive: true });
  const launched = launchNode(launchOf(lab, node.name, nodeCommand(lab, node)), node);
  await finishBoot(
    lab,
    node.name,
    launched,
    (init) => {
      connect(hub.pid, node, init.pid);
      for (const partition of readPartitions(lab.name))
        if (partition.from === node.name) dropPacketsTo(init.pid, findNode(lab, partition.to).address);
    },
    signal,
  );
}

/**
 * Simulates a power loss: kills all processes in the node at once, and removes the node's cgroup before
 * resolving.
 */
export async function killNode(lab: Lab, node: LabNode): Promise<void> {
  const init = runningInit(lab.name, node.name);
  if (init !== undefined) killProcess(init);
  const cgroup = labCgroup(lab.cgroup2, lab.name, node.name);
  // Destroying the cgroup also kills the processes outside the node's PID namespace, namely the unshare
  // process that waits for the init.
  const ended = (await destroyCgroup(cgroup)) && (await haveEnded(init === undefined ? [] : [init]));
  if (!ended) throw new LabRefusal(refusal('lab-processes-remain', { owner: node.name, cgroup }));
}

function launchOf(lab: Lab, name: string, command: readonly string[]): Launch {
  const cgroup = labCgroup(lab.cgroup2, lab.name, name);
  makeCgroup(cgroup);
  return { name, lab: lab.name, cgroup, log: nodeLog(lab.name, name), command, env: nodeEnvironment() };
}

// Records the init process, sets up its network, and waits until the init is ready.
async function finishBoot(
  lab: Lab,
  name: string,
  launched: Launched,
  connectNetwork: (init: ProcessIdentity) => void,
  signal?: AbortSignal,
): Promise<void> {
  const init = identify(await launched.pid(signal));
  if (init === undefined) throw failedStart(name, nodeLog(lab.name, name));
  writeInit(lab.name, name, init);
  try {
    connectNetwork(init);
  } catch (error) {
    // If the init has already exited, the network error is only a symptom, and the log contains the cause.
    throw isRunning(init) ? error : failedStart(name, nodeLog(lab.name, name));
  }
  launched.release();
  await launched.ready(signal);
}

function nodeCommand(lab: Lab, node: LabNode): string[] {
  return [
    'sh',
    treeFile('lab/node.sh'),
    node.name,
    lab.cgroup2,
    nodeFiles(lab.name, node.name),
    nodePersistentDir(lab.name, node.name),
    lab.systemd ? 'machine' : lab.bare ? 'bare' : 'made',
    node.disk ?? '',
    (lab.systemd ? node.shares : bindMountsOf(node)).join(':'),
    ...(lab.systemd ? ['/sbin/init'] : initCommand(lab, node)),
  ];
}

function initCommand(lab: Lab, node: LabNode): string[] {
  return [
    treeFile('native/build/krg-init'),
    ...(lab.bare ? [] : pidOptions(lab, node)),
    '--ready',
    '3',
    ...agentCommand(lab, node),
  ];
}

// Returns the paths that a node with its own disk bind-mounts from the machine. The krg source tree is always
// mounted, so that a rebuild takes effect immediately. A node with a different root file system also gets
// Node.js, and CRIU's directory unless that directory is below /usr.
function bindMountsOf({ disk, shares }: LabNode): string[] {
  if (disk === undefined) return [];
  const criu = dirname(criuCommand());
  const needed = criu.startsWith('/usr/') ? [process.execPath] : [process.execPath, criu];
  return [treeFile(), ...(disk === '/' ? [] : needed), ...shares];
}

// Returns the krg-init arguments that run the agent. A bare node starts the agent at boot once krgadm has
// written a configuration, as a service manager would.
function agentCommand(lab: Lab, node: LabNode): string[] {
  const config = lab.bare ? BARE_CONFIG : NODE_CONFIG;
  const written = join(nodePersistentDir(lab.name, node.name), node.disk === undefined ? '' : 'disk');
  if (!lab.agent && !existsSync(join(written, config))) return [];
  return [
    '--respawn',
    '--',
    process.execPath,
    ...NODE_FLAGS,
    treeFile('dist/agent/main.js'),
    '--config',
    config,
  ];
}

// Returns the krg-init arguments that make the node allocate PIDs from its own range. A machine-wide
// kernel.pid_max is never changed. If that limit is too low, no range is set, because the kernel would reject
// the value for ns_last_pid.
function pidOptions({ size }: Lab, node: LabNode): string[] {
  if (!canAssignPidRanges()) return [];
  setClusterSize(size);
  const { low, high } = localRange(node.id);
  return [...(hasPidMaxPerNamespace() ? ['--pid-max', String(pidMax())] : []), '--pids', `${low}:${high}`];
}
