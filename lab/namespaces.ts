// Creates the Linux namespaces and the virtual network of a lab, a cluster of virtual nodes on one machine.
// Each node has a veth link to a bridge, which lives in a separate network namespace called the hub. This is
// the only file in lab/ that builds command lines for unshare, nsenter, taskset and ip.
import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import type { Readable } from 'node:stream';
import { refusal } from '../proto/errors';
import { tailOf } from './files';
import { treeFile } from './layout';
import { LabRefusal } from './refusal';
import { waitFor } from './waiting';

const NODE_NAMESPACES = ['--pid', '--mount', '--uts', '--net', '--ipc', '--cgroup'];
// Creates a time namespace only for a nonzero offset, so that labs also work on kernels without time
// namespaces.
function timeNamespace(offset: number): string[] {
  return offset === 0 ? [] : ['--time', '--monotonic', String(offset), '--boottime', String(offset)];
}
/**
 * The hub needs only a network namespace. The PID namespace ensures that everything in the hub ends with the
 * hub's init.
 */
const HUB_NAMESPACES = ['--pid', '--net'];

/**
 * Joins the cgroup before unshare runs, so that the cgroup becomes the root of the node's cgroup namespace.
 */
const JOIN_CGROUP_SCRIPT = 'echo 0 >"$1/cgroup.procs" && shift && exec "$@"';
/**
 * Waits for the node from outside the node's cgroup, and boots the node again if the exit status is 129. That
 * status (SIGHUP) results from reboot(2) in a PID namespace, and krg-init also exits with 129 when asked to
 * reboot.
 */
const REBOOT_SCRIPT =
  'again=$1 lab=$2 node=$3 && shift 3 && "$@"; [ $? -ne 129 ] || exec "$again" --name "$lab" boot "$node" </dev/null 3>&-';
/**
 * Writes the process's PID as seen from outside (inside the namespace the PID is 1) to descriptor 3, then
 * executes the command.
 */
const REPORT_PID_SCRIPT = 'read -r pid _ </proc/self/stat && echo "$pid" >&3 && exec "$@" </dev/null';

// krg's own prefix for IPv6 unique local addresses (RFC 4193).
const IPV6_PREFIX = 'fd6b:7267';
const BRIDGE = 'br0';
/**
 * A locally administered MAC address that no node has. Frames sent to this address are lost, as with an
 * unplugged cable.
 */
const BLACKHOLE_MAC = '02:00:00:00:00:fe';

const LAUNCH_TIMEOUT_MS = 15_000;

export interface Launch {
  /** The name of the node, or of the hub, as used in messages. */
  readonly name: string;
  readonly lab: string;
  readonly cgroup: string;
  readonly log: string;
  readonly command: readonly string[];
  readonly env: NodeJS.ProcessEnv;
}

/** A handle to an init process that has been started and is still attached to krglab. */
export interface Launched {
  /**
   * Resolves to the PID as seen from outside the node. Rejects with the end of the log if the process exits
   * before reporting its PID.
   */
  readonly pid: (signal?: AbortSignal) => Promise<number>;
  /** Tells the process that its network is ready, so that the boot continues. */
  readonly release: () => void;
  /**
   * Waits until krg-init reports readiness, then detaches, so that the node keeps running after krglab exits.
   */
  readonly ready: (signal?: AbortSignal) => Promise<void>;
}

/**
 * Starts `launch.command`, which runs node.sh, as the init process of a new node. The node is pinned to
 * `cpus`, and its clocks are `clockOffset` seconds ahead of the machine's.
 */
export function launchNode(
  launch: Launch,
  node: { readonly cpus: readonly number[]; readonly clockOffset: number },
): Launched {
  const namespaces = [...NODE_NAMESPACES, ...timeNamespace(node.clockOffset)];
  const rebootWrapper = ['sh', '-c', REBOOT_SCRIPT, 'sh', treeFile('bin/krglab'), launch.lab, launch.name];
  return start(launch, rebootWrapper, [
    'taskset',
    '--cpu-list',
    node.cpus.join(','),
    'unshare',
    '--fork',
    ...namespaces,
    ...launch.command,
  ]);
}

/** Starts `launch.command` as the init process of the hub, which keeps the lab's network namespace alive. */
export function launchHub(launch: Launch): Launched {
  return start(
    launch,
    [],
    ['unshare', '--fork', ...HUB_NAMESPACES, 'sh', '-c', REPORT_PID_SCRIPT, 'sh', ...launch.command],
  );
}

/** Returns the refusal for an init process that failed to start, including the end of its log. */
export function failedStart(name: string, log: string): LabRefusal {
  return new LabRefusal(refusal('lab-node-start-failed', { node: name, log: tailOf(log, 10) }));
}

/**
 * Creates the bridge in the hub's network namespace. Called once per lab. A bridge that is down forwards
 * nothing, which leaves the frames to krg-lab-switch.
 */
export function makeBridge(hubPid: number, state: 'up' | 'down'): void {
  ip(hubPid, [`link add ${BRIDGE} type bridge`, `link set ${BRIDGE} ${state}`]);
}

/**
 * Creates a node's eth0, attaches the other end to the bridge, and assigns the addresses. The MAC address is
 * derived from the node's ID, and so is the same at every boot.
 */
export function connect(
  hubPid: number,
  node: { id: number; name: string; address: string },
  initPid: number,
): void {
  const mac = `02:6b:72:67:00:${node.id.toString(16).padStart(2, '0')}`;
  // After a simulated power loss, the kernel may still be removing the old veth device.
  tryIp(hubPid, [`link del ${node.name}`]);
  ip(hubPid, [
    `link add ${node.name} type veth peer name eth0 address ${mac} netns ${initPid}`,
    `link set ${node.name} master ${BRIDGE} up`,
  ]);
  ip(initPid, ['link set lo up', `addr add ${node.address}/24 brd + dev eth0`, 'link set eth0 up']);
  tryIp(initPid, [`addr add ${IPV6_PREFIX}::${node.id}/64 dev eth0 nodad`]); // the kernel may lack IPv6
}

/**
 * Silently drops all packets that the node sends to `address`, by mapping the address to a black-hole MAC
 * address. ARP replies bypass the neighbor table, so the opposite direction keeps working.
 */
export function dropPacketsTo(initPid: number, address: string): void {
  ip(initPid, [`neigh replace ${address} lladdr ${BLACKHOLE_MAC} nud permanent dev eth0`]);
}

/** Undoes `dropPacketsTo`. */
export function restorePacketsTo(initPid: number, address: string): void {
  tryIp(initPid, [`neigh del ${address} dev eth0`]);
}

function start(launch: Launch, outside: readonly string[], command: readonly string[]): Launched {
  const log = openSync(launch.log, 'a', 0o600);
  const [program = '', ...args] = [
    ...outside,
    'sh',
    '-c',
    JOIN_CGROUP_SCRIPT,
    'sh',
    launch.cgroup,
    ...command,
  ];
  const child = spawn(program, args, {
    cwd: '/',
    env: launch.env,
    detached: true,
    stdio: ['pipe', log, log, 'pipe'],
  });
  closeSync(log);
  return monitorLaunch(launch, child);
}

function monitorLaunch(launch: Launch, child: ChildProcess): Launched {
  let received = '';
  let ended = false;
  const statusPipe = child.stdio[3] as Readable;
  statusPipe.on('data', (bytes: Buffer) => {
    received += bytes.toString('latin1');
  });
  child.on('error', () => {
    ended = true;
  });
  child.on('exit', () => {
    ended = true;
  });
  child.stdin?.on('error', () => {
    ended = true;
  }); // EPIPE: the process exited before reading the line from `release`

  const waitForStatus = async (pattern: RegExp, signal?: AbortSignal): Promise<string> => {
    const match = await waitFor(() => pattern.exec(received) ?? ended, {
      timeoutMs: LAUNCH_TIMEOUT_MS,
      signal,
    });
    if (match !== undefined && match !== true) return match[1] ?? '';
    throw failedStart(launch.name, launch.log);
  };
  return {
    pid: async (signal) => Number(await waitForStatus(/^(\d+)\n/, signal)),
    release: () => {
      child.stdin?.end('\n');
    },
    ready: async (signal) => {
      await waitForStatus(/\n(R)/, signal);
      statusPipe.destroy();
      child.unref();
    },
  };
}

// Runs `ip -batch` commands in the network namespace of a process.
function tryIp(pid: number, commands: readonly string[]): { ok: boolean; error: string } {
  const run = spawnSync('nsenter', [`--net=/proc/${pid}/ns/net`, 'ip', '-batch', '-'], {
    input: `${commands.join('\n')}\n`,
    encoding: 'utf8',
  });
  return { ok: run.status === 0, error: run.error?.message ?? run.stderr.trim() };
}

function ip(pid: number, commands: readonly string[]): void {
  const run = tryIp(pid, commands);
  if (!run.ok)
    throw new LabRefusal(
      refusal('lab-network-setup-failed', { commands: commands.join('; '), error: run.error }),
    );
}
