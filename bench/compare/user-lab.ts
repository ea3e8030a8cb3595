// The conditions of `npm run bench:compare`: a lab whose nodes share no disk, a network with latency, and an
// ordinary user who is logged in on n1.
import { chmodSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { labCgroup } from '../../lab/layout';
import { cgroup2Mount } from '../../lab/machine';
import { BenchLab } from '../measures/lab';

/** The one-way delay of a switched local network. */
export const LAN_LATENCY_MS = 0.1;
export const USER = { name: 'krgbench', uid: 52_000, home: '/home/krgbench' } as const;

export interface UserLabOptions {
  readonly nodes?: number;
  /** The one-way delay; default LAN_LATENCY_MS. */
  readonly latencyMs?: number;
  readonly balance?: boolean;
  /** The built source tree whose krg runs in the lab; default this one. */
  readonly checkout?: string;
}

export interface Measurement {
  /** The time of day at the start of the script. */
  readonly startMs: number;
  readonly wallMs: number;
  /** The CPU time of all nodes together, including krg's own processes, but not the switch. */
  readonly cpuMs: number;
  readonly stdout: string;
}

export class UserLab {
  private constructor(
    /** Runs commands as root. `root.directory` is the only directory that all nodes share. */
    readonly root: BenchLab,
    readonly nodes: readonly string[],
  ) {}

  /** Starts a lab, runs `body`, and stops the lab. */
  static with<T>(options: UserLabOptions, body: (lab: UserLab) => Promise<T>): Promise<T> {
    const { nodes = 2, latencyMs = LAN_LATENCY_MS, balance = false } = options;
    const names = Array.from({ length: nodes }, (_, index) => `n${index + 1}`);
    const root = new BenchLab(options.checkout);
    chmodSync(root.directory, 0o755);
    const flags = [
      ...['--nodes', String(nodes), '--disks', 'own'],
      ...(latencyMs > 0 ? ['--latency', `${latencyMs}ms`] : []),
      ...['--balance', balance ? 'on' : 'off'],
      ...names.flatMap((name) => ['--share', `${name}=${root.directory}`]),
    ];
    const prepareAndRun = async (): Promise<T> => {
      const lab = new UserLab(root, names);
      const hosts = names.map((name, index) => `10.77.0.${index + 1} ${name}`).join('\n');
      await lab.onAllNodes(`useradd -lm -p '*' -u ${USER.uid} ${USER.name}; echo '${hosts}' >>/etc/hosts`);
      return body(lab);
    };
    return BenchLab.with(flags, prepareAndRun, root);
  }

  /** Runs a script as root on every node. */
  async onAllNodes(script: string): Promise<void> {
    await Promise.all(this.nodes.map((node) => this.root.shell(node, `set -e; ${script}`)));
  }

  /** Compiles bench/fixtures/NAME.c, and installs a copy on every node, as ssh and Slurm require. */
  installFixture(name: string): Promise<void> {
    return this.onAllNodes(`install ${this.root.compile(name)} /usr/bin/`);
  }

  /** Runs a script as the user, in the user's home directory, and returns stdout. Rejects if a command fails. */
  shell(script: string, node = 'n1'): Promise<string> {
    const { uid, name, home } = USER;
    const commands = join(this.root.checkout, 'native/build/bin');
    return this.root.exec(node, [
      ...['sh', '-c', `echo ${uid} >/proc/self/loginuid; exec "$@"`, 'sh'],
      ...['setpriv', `--reuid=${uid}`, `--regid=${name}`, '--init-groups'],
      ...['env', '-i', '-C', home, `HOME=${home}`, `USER=${name}`, `PATH=${commands}:/usr/bin:/bin`],
      ...['bash', '-e', '-o', 'pipefail', '-c', `exec </dev/null\n${script}`],
    ]);
  }

  /** Runs a script as `shell` does, and measures the script. */
  async measure(script: string): Promise<Measurement> {
    const cpuBeforeMs = this.readCpuMs();
    const output = await this.shell(`echo $EPOCHREALTIME\n${script}\necho $EPOCHREALTIME`);
    const lines = output.trimEnd().split('\n');
    const startMs = 1000 * Number(lines.shift());
    const wallMs = 1000 * Number(lines.pop()) - startMs;
    return { startMs, wallMs, cpuMs: this.readCpuMs() - cpuBeforeMs, stdout: lines.join('\n') };
  }

  private readCpuMs(): number {
    const cpuMsOf = (node: string): number => {
      const stat = readFileSync(join(labCgroup(cgroup2Mount(), this.root.name, node), 'cpu.stat'), 'utf8');
      return Number(/^usage_usec (\d+)/.exec(stat)?.[1]) / 1000;
    };
    return this.nodes.reduce((sum, node) => sum + cpuMsOf(node), 0);
  }
}
