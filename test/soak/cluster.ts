// The lab of the soak test: three nodes with balancing on, network latency, several users and small disks.
// This module also injects the faults.
import { chmodSync, copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { nodeFiles, nodeLog, nodePersistentDir } from '../../lab/layout';
import { KRGLAB, startLab, type Lab } from '../helpers/lab';
import { waitUntilConnected } from '../helpers/node-client';
import { TestProcess } from '../helpers/running';
import { scratchDirectory } from '../helpers/scratch';
import { Inspector } from './inspect';
import { HOME, NODES } from './plan';

export const USERS = [51_001, 51_002, 51_003];

/** Frequent checkpoints, and sandboxes that end soon after their last process. */
const SETTINGS = { interval: '"20s"', cache_ttl_s: '2', checkpoint_disk_percent: '30' };
/** How long `kill` waits for a process that exists only during a migration. */
const PROCESS_TIMEOUT_MS = 3000;
const COMMAND_TIMEOUT_MS = 90_000;

// The home node's disks are tmpfs mounts in a private mount namespace, in which the home node boots. The
// disks thus survive a power loss, are invisible to the other nodes, and vanish with the test. A checkout
// ($3) below /var/tmp stays visible.
const HOLD_DISKS = `set -e
  mount -t tmpfs -o size=512m,mode=700 lib "$1"
  mount -t tmpfs -o size=128m,mode=777 data "$2"
  cd "$3"
  mount -t tmpfs -o size=512m,mode=1777 tmp /var/tmp
  [ -d "$3" ] || mount --no-canonicalize --mkdir --rbind . "$3"
  echo ready; exec cat`;

// Other programs may free space at any time, so the script keeps filling until the time is up.
const FILL_DISK = `[ "$1" != /run ] || mount -o remount,size=512m /run
  fallocate -l "$(df -B1 --output=avail "$1" | tail -1)" "$1/.fill"
  for _ in $(seq $(($2 * 2))); do cat /dev/zero >>"$1/.fill"; sleep 0.5; done
  rm "$1/.fill"`;

/** A running lab. */
export class SoakCluster {
  readonly inspector: Inspector;
  readonly #scratch = scratchDirectory();
  /** The jobs' working directory on the home node. */
  readonly dataDirectory = join(this.#scratch.path, 'data');
  readonly workloadsPath = join(this.#scratch.path, 'workloads.py');
  #disks: TestProcess | undefined;

  private constructor(readonly lab: Lab) {
    this.inspector = new Inspector(lab);
  }

  static async start(latencyMs: number): Promise<SoakCluster> {
    const lab = await startLab({
      nodes: NODES.length,
      balance: true,
      disks: 'own',
      clockOffset: 1000,
      latencyMs,
    });
    const cluster = new SoakCluster(lab);
    try {
      await cluster.#prepare();
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  async #prepare(): Promise<void> {
    const { lab } = this;
    chmodSync(this.#scratch.path, 0o755);
    mkdirSync(this.dataDirectory);
    copyFileSync(join(__dirname, 'workloads.py'), this.workloadsPath);
    for (const node of NODES) {
      for (const uid of USERS) await lab.output(node, ['useradd', '-l', '-u', String(uid), `soak${uid}`]);
      await lab.kill(node);
      this.#configure(node);
    }
    const lib = join(nodePersistentDir(lab.name, HOME), 'krg');
    const paths = [lib, this.dataDirectory, join(__dirname, '../..')];
    this.#disks = new TestProcess('unshare', ['-m', 'sh', '-c', HOLD_DISKS, 'sh', ...paths]);
    await this.#disks.waitForOutput(/ready/);
    await Promise.all(NODES.map((node) => this.#boot(node)));
    await waitUntilConnected(lab, NODES);
  }

  #configure(node: string): void {
    const path = join(nodeFiles(this.lab.name, node), 'krg.toml');
    let text = readFileSync(path, 'utf8');
    for (const [key, value] of Object.entries(SETTINGS))
      text = text.replace(new RegExp(`^${key} = .*`, 'm'), `${key} = ${value}`);
    writeFileSync(path, text);
  }

  async #boot(node: string): Promise<void> {
    if (node !== HOME) return this.lab.boot(node);
    const namespace = `--mount=/proc/${this.#disks?.child.pid}/ns/mnt`;
    const boot = new TestProcess('nsenter', [namespace, KRGLAB, '--name', this.lab.name, 'boot', node]);
    const { code, stderr } = await boot.result(COMMAND_TIMEOUT_MS);
    if (code !== 0) throw new Error(`${node} did not boot: ${stderr}`);
  }

  /** Starts a command on the home node as a user, in the data directory. */
  spawnAs(uid: number, argv: readonly string[]): TestProcess {
    const credentials = [`--reuid=${uid}`, `--regid=${uid}`, '--init-groups'];
    const environment = ['env', '-C', this.dataDirectory, '-u', 'TMPDIR', 'HOME=/tmp'];
    return this.lab.spawn(HOME, ['setpriv', ...credentials, ...environment, ...argv], { cwd: '/' });
  }

  /** Kills one process with the given role. Returns false if the node has no such process. */
  async kill(node: string, role: string, index: number): Promise<boolean> {
    for (const endMs = performance.now() + PROCESS_TIMEOUT_MS; performance.now() < endMs; await sleep(40)) {
      const candidates = this.inspector.processes(node).filter((process) => process.role === role);
      const chosen = candidates[index % candidates.length];
      if (chosen !== undefined && signal(chosen.pid, 'SIGKILL')) return true;
    }
    return false;
  }

  /** Kills a process that runs on n2 or n3, as the OOM killer does. Returns false if neither node has the PID. */
  killGuest(clusterPid: number): boolean {
    const pattern = new RegExp(`^NSpid:.*\\s${clusterPid}$`, 'm');
    const guest = NODES.filter((node) => node !== HOME)
      .flatMap((node) => this.inspector.processes(node))
      .find(({ status }) => pattern.test(status));
    return guest !== undefined && signal(guest.pid, 'SIGKILL');
  }

  async stallAgent(node: string, seconds: number): Promise<void> {
    const agents = this.inspector.processes(node).filter(({ role }) => role === 'agent');
    for (const { pid } of agents) signal(pid, 'SIGSTOP');
    await sleep(seconds * 1000);
    for (const { pid } of agents) signal(pid, 'SIGCONT');
  }

  async partition(from: string, to: string, seconds: number, oneWay: boolean): Promise<void> {
    await this.lab.partition(from, to, { oneWay });
    await sleep(seconds * 1000);
    await this.lab.heal(from, to);
  }

  /** Keeps a disk (`run`, `lib`, `tmp` or `data`) full for some seconds. */
  async fill(node: string, disk: string, seconds: number): Promise<void> {
    const path = { lib: '/run/krg/lib', tmp: '/var/tmp', data: this.dataDirectory }[disk] ?? '/run';
    await this.lab.output(node, ['sh', '-c', FILL_DISK, 'sh', path, String(seconds)], {
      timeoutMs: seconds * 1000 + COMMAND_TIMEOUT_MS,
    });
  }

  async cutPower(node: string, seconds: number): Promise<void> {
    await this.lab.kill(node);
    await sleep(seconds * 1000);
    await this.#boot(node);
  }

  /** Copies the agents' logs and a table of all processes to `directory`. */
  saveEvidence(directory: string): void {
    mkdirSync(directory, { recursive: true });
    writeFileSync(join(directory, 'processes.txt'), `${this.inspector.describe()}\n`);
    writeFileSync(join(directory, 'descriptors.txt'), `${this.inspector.agentDescriptors().join('\n')}\n`);
    for (const node of NODES) copyFileSync(this.logPath(node), join(directory, `${node}.log`));
  }

  logPath(node: string): string {
    return nodeLog(this.lab.name, node);
  }

  async stop(): Promise<void> {
    await this.lab.stop();
    this.#disks?.stdin.end();
    await this.#disks?.result();
    this.#scratch.remove();
  }
}

function signal(pid: number, name: NodeJS.Signals): boolean {
  try {
    return process.kill(pid, name);
  } catch {
    return false; // the process has exited
  }
}
