// Test access to a lab: a cluster of virtual nodes on this machine, each a set of namespaces that runs the
// real agent. This module starts a lab with bin/krglab, runs commands on its nodes, and ensures that the lab
// is removed even if the test is killed. See docs/development/lab.md.
import { spawn, type ChildProcess } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { enterArguments } from '../../lab/exec';
import { expandCpus, usableCpus } from '../../lab/machine';
import { openLab } from '../../lab/state';
import { scratchRoot } from './scratch';
import { TestProcess, type CommandResult } from './running';

const ROOT = join(__dirname, '../..');
/** The path of the krglab command. */
export const KRGLAB = join(ROOT, 'bin/krglab');
const KRG_ENTER = join(ROOT, 'native/build/krg-lab-enter');

/** `krglab start` waits up to 30 s plus 2 s per node for the agents; the rest allows for a busy machine. */
const LIFECYCLE_TIMEOUT_MS = 60_000;
const EXEC_TIMEOUT_MS = 30_000;

export interface LabOptions {
  /** The number of nodes; default 2. */
  readonly nodes?: number;
  /** Enables automatic migration. Default false, so that processes migrate only when a test asks. */
  readonly balance?: boolean;
  /** The CPUs to distribute among the nodes, such as `0,1`; default all. */
  readonly cpus?: string;
  /** Default true. If false, the nodes are only namespaces and run no agent. */
  readonly agent?: boolean;
  /**
   * Default false. If true, the nodes start unconfigured, and the test forms the cluster with `krgadm init`
   * and `krgadm join`.
   */
  readonly bare?: boolean;
  /**
   * Default false. If true, each node boots systemd from its entry in `roots`, and has no access to this
   * source tree.
   */
  readonly systemd?: boolean;
  /**
   * `own` gives each node a separate disk; `shared` gives all nodes the machine's files. The default is
   * $KRG_DISKS, or else `own`.
   */
  readonly disks?: 'own' | 'shared';
  /**
   * With separate disks, selects the nodes that can access the test's scratch directories. The default,
   * `home`, means only n1, where tests start their processes.
   */
  readonly scratch?: 'home' | 'everywhere';
  /** Alternative root file systems for nodes with separate disks, such as `n2=/srv/debian`. */
  readonly roots?: readonly string[];
  /**
   * Directories of the machine to mount in a node, such as `n1=/srv/data`. Overrides the mounts that
   * `scratch` selects.
   */
  readonly shares?: readonly string[];
  /** The seconds by which each node's uptime exceeds that of the previous node; default 0. */
  readonly clockOffset?: number;
  /** The one-way delay between any two nodes; default 0. */
  readonly latencyMs?: number;
  readonly name?: string;
  /** The seconds after which an unresponsive node is declared dead; default 60. */
  readonly deadAfterS?: number;
  /**
   * The memory transfer mode for migrations that do not specify one. The default is $KRG_MODE, or else
   * `auto`.
   */
  readonly mode?: string;
}

export interface ExecOptions {
  /** The text to write to the command's stdin; by default there is no input. */
  readonly stdin?: string;
  readonly timeoutMs?: number;
  readonly cwd?: string;
  readonly env?: NodeJS.ProcessEnv;
}

const runningLabs = new Set<Lab>();
/**
 * State that scripts/jest/cluster-environment.cjs preserves across the test files of one Jest worker. A lab
 * can outlive the file that started it, so the counter for lab names must persist too.
 */
const workerState = (globalThis as { krgKept?: { started: number } }).krgKept ?? { started: 0 };

// Rotates the CPU list by the Jest worker ID. Nodes are assigned CPUs in list order, and n1 does most of the
// work, so concurrent test files should put n1 on different CPUs.
function rotateCpus(list: string | undefined): string {
  const cpus = list === undefined ? usableCpus() : expandCpus(list);
  const first = (Number(process.env['JEST_WORKER_ID'] ?? 1) - 1) % cpus.length;
  return [...cpus.slice(first), ...cpus.slice(0, first)].join(',');
}

function startFlags(options: LabOptions): string[] {
  const flags = [
    '--nodes',
    String(options.nodes ?? 2),
    '--balance',
    options.balance === true ? 'on' : 'off',
    '--cpus',
    rotateCpus(options.cpus),
    '--latency',
    `${options.latencyMs ?? 0}ms`,
  ];
  if (options.deadAfterS !== undefined) flags.push('--dead-after', String(options.deadAfterS));
  const mode = options.mode ?? process.env['KRG_MODE'];
  if (mode !== undefined && options.agent !== false) flags.push('--mode', mode);
  if (options.clockOffset !== undefined) flags.push('--clock-offset', String(options.clockOffset));
  if (options.agent === false) flags.push('--no-agent');
  if (options.bare === true) flags.push('--bare');
  if (options.systemd === true) flags.push('--systemd');
  return [...flags, ...diskFlags(options)];
}

function diskFlags({ nodes = 2, disks, roots = [], scratch = 'home', shares }: LabOptions): string[] {
  const kind = disks ?? process.env['KRG_DISKS'] ?? 'own';
  const scratches = Array.from(
    { length: scratch === 'home' ? 1 : nodes },
    (_, index) => `n${index + 1}=${scratchRoot()}`,
  );
  return [
    '--disks',
    kind,
    ...roots.flatMap((root) => ['--root', root]),
    ...(shares ?? scratches).flatMap((share) => ['--share', share]),
  ];
}

/**
 * Starts a lab, by default under a unique name. Unless the test stops the lab earlier, the lab is stopped
 * after the last test of the file.
 */
export async function startLab(
  options: LabOptions = {},
  lab = new Lab(options.name ?? freshLabName()),
): Promise<Lab> {
  lab.startWatchdog();
  lab.register();
  try {
    await lab.runKrglab(['start', ...startFlags(options)]);
  } catch (error) {
    lab.stopWatchdog();
    runningLabs.delete(lab);
    throw error;
  }
  return lab;
}

/** Starts a lab, runs `body`, and stops the lab even if `body` throws. */
export async function withLab<T>(options: LabOptions, body: (lab: Lab) => Promise<T>): Promise<T> {
  const lab = await startLab(options);
  try {
    return await body(lab);
  } finally {
    await lab.stop();
  }
}

/** Returns a lab name that no other test file or Jest worker uses. */
export function freshLabName(): string {
  return `krgt${process.pid}-${(workerState.started += 1)}`;
}

/** Starts the krglab command with arbitrary arguments, for tests of krglab itself. */
export function spawnKrglab(args: readonly string[], options: ExecOptions = {}): TestProcess {
  if (!existsSync(join(ROOT, 'dist/lab/main.js')))
    throw new Error('dist/lab/main.js is missing: run "npm run build" first');
  return new TestProcess(KRGLAB, args, {
    cwd: options.cwd ?? ROOT,
    env: options.env ?? process.env,
    stdin: options.stdin,
  });
}

/** A handle for one lab, with methods to run commands on its nodes and to inject faults. */
export class Lab {
  constructor(
    readonly name: string,
    protected guardian?: ChildProcess,
  ) {}

  /** Registers the lab to be stopped after the last test of the file. */
  register(): void {
    runningLabs.add(this);
  }

  /** Runs a command on a node and waits for the result. A nonzero exit status is not an error. */
  async exec(node: string, argv: readonly string[], options: ExecOptions = {}): Promise<CommandResult> {
    return this.spawn(node, argv, { stdin: '', ...options }).result(options.timeoutMs ?? EXEC_TIMEOUT_MS);
  }

  /**
   * Runs a command on a node and returns its stdout without the final newline. Throws if the command fails.
   */
  async output(node: string, argv: readonly string[], options: ExecOptions = {}): Promise<string> {
    return stdoutOrThrow(`${argv.join(' ')} in ${node}`, await this.exec(node, argv, options));
  }

  /**
   * Starts a command on a node without waiting. The command's stdin stays open unless `options.stdin` is
   * given.
   */
  spawn(node: string, argv: readonly string[], options: ExecOptions = {}): TestProcess {
    const enterArgs = this.#enterArguments(node, argv, options.cwd);
    // The node cannot be entered directly, so let `krglab exec` report the reason.
    if (enterArgs === undefined) return spawnKrglab(this.#execArguments(node, argv), options);
    return new TestProcess(KRG_ENTER, enterArgs, {
      cwd: options.cwd ?? ROOT,
      env: options.env ?? process.env,
      stdin: options.stdin,
      detached: true,
    });
  }

  /**
   * Returns a shell command prefix that runs a program on a node, for use in a terminal emulator such as
   * tmux.
   */
  execCommand(node: string): string {
    return [KRGLAB, ...this.#execArguments(node, [])].join(' ');
  }

  /** Simulates a power loss on a node. */
  async kill(node: string): Promise<void> {
    await this.runKrglab(['kill', node]);
  }

  async boot(node: string): Promise<void> {
    await this.runKrglab(['boot', node]);
  }

  async partition(from: string, to: string, options: { oneWay?: boolean } = {}): Promise<void> {
    await this.runKrglab(['partition', from, to, ...(options.oneWay === true ? ['--one-way'] : [])]);
  }

  /** Removes the partition between two nodes, or all partitions if no nodes are given. */
  async heal(from?: string, to?: string): Promise<void> {
    await this.runKrglab(['heal', ...[from, to].filter((node) => node !== undefined)]);
  }

  async status(): Promise<string> {
    return this.runKrglab(['status']);
  }

  async stop(): Promise<void> {
    if (runningLabs.delete(this)) await this.end();
  }

  protected async end(): Promise<void> {
    await this.runKrglab(['stop']);
    this.stopWatchdog();
  }

  /** Returns the PID of a node's init process, in the machine's PID namespace. */
  initPid(node: string): number {
    const init = JSON.parse(readFileSync(join('/run', `krglab-${this.name}`, node, 'init.json'), 'utf8')) as {
      pid: number;
    };
    return init.pid;
  }

  /** Runs a krglab subcommand on this lab and returns its stdout. Throws if the subcommand fails. */
  async runKrglab(args: readonly string[]): Promise<string> {
    const result = await spawnKrglab(['--name', this.name, ...args], { stdin: '' }).result(
      LIFECYCLE_TIMEOUT_MS,
    );
    return stdoutOrThrow(`krglab ${args.join(' ')}`, result);
  }

  /**
   * Starts a watchdog process that stops the lab if the test process dies in any way, which the watchdog
   * detects as EOF on stdin. The watchdog ignores SIGTERM, so it survives when scripts/lib/survivors.sh
   * terminates a whole test run. The watchdog runs `krglab stop` twice, because a start that was in progress
   * may create the lab after the first attempt.
   */
  startWatchdog(): void {
    const script = 'trap "" TERM; read -r _ && exit; for _ in 1 2; do "$0" --name "$1" stop; sleep 2; done';
    this.guardian = spawn('sh', ['-c', script, KRGLAB, this.name], {
      detached: true,
      stdio: ['pipe', 'ignore', 'ignore'],
    });
    this.guardian.unref();
    (this.guardian.stdin as unknown as { unref: () => void }).unref();
  }

  stopWatchdog(): void {
    this.guardian?.stdin?.end('done\n');
    this.guardian = undefined;
  }

  // Returns the arguments with which `krglab exec` would run krg-lab-enter, or undefined if the node cannot
  // be entered. Running krg-lab-enter directly avoids starting Node.js for each of the thousands of commands
  // in a test run.
  #enterArguments(node: string, argv: readonly string[], cwd = ROOT): string[] | undefined {
    try {
      return enterArguments(openLab(this.name), node, argv, cwd);
    } catch {
      return undefined;
    }
  }

  #execArguments(node: string, argv: readonly string[]): string[] {
    return ['--name', this.name, 'exec', node, '--', ...argv];
  }
}

function stdoutOrThrow(description: string, result: CommandResult): string {
  if (result.code === 0) return result.stdout.replace(/\n$/, '');
  throw new Error(
    `${description} ended with ${result.code ?? result.signal}: ${result.stderr}${result.stdout}`,
  );
}

afterAll(async () => {
  for (const lab of [...runningLabs]) await lab.stop();
});
