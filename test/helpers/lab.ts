// A lab for a test: starts it through bin/krglab, runs commands in its nodes, and sees to it that nothing of
// it outlives the test, not even when the test is killed.
import { spawn, type ChildProcess } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { enterArguments } from '../../lab/exec';
import { expandCpus, usableCpus } from '../../lab/machine';
import { openLab } from '../../lab/state';
import { scratchRoot } from './scratch';
import { TestProcess, type CommandResult } from './running';

const ROOT = join(__dirname, '../..');
/** The program itself. */
export const KRGLAB = join(ROOT, 'bin/krglab');
const KRG_ENTER = join(ROOT, 'native/build/krg-lab-enter');

/** Starting waits up to 30 s for the agents by itself; on top of that a busy machine. */
const LIFECYCLE_TIMEOUT_MS = 60_000;
const EXEC_TIMEOUT_MS = 30_000;

export interface LabOptions {
  /** Default 2. */
  readonly nodes?: number;
  /** Default false: a test that says nothing about balancing must not have its processes moved about. */
  readonly balance?: boolean;
  /** Such as `0,1`; default all. */
  readonly cpus?: string;
  /** Default true; without, nodes are namespaces only. */
  readonly agent?: boolean;
  /**
   * Default false; with, nodes are as machines before krg: `krgadm init` and `krgadm join` make them a
   * cluster.
   */
  readonly bare?: boolean;
  /** Default what KRG_DISKS says, else `own`: each node has a disk of its own; `shared`: all have the machine's files. */
  /** Default false; with, each node boots the system in its root, and nothing of this tree is there. */
  readonly systemd?: boolean;
  readonly disks?: 'own' | 'shared';
  /** Which nodes have the test's scratch directories where disks are their own: default n1, where its programs are at home. */
  readonly scratch?: 'home' | 'everywhere';
  /** Directories whose files nodes have on disks of their own, such as `n2=/srv/debian`. */
  readonly roots?: readonly string[];
  /** Directories of the machine that nodes use beside their own disks, such as `n1=/srv/data`; default those of `scratch`. */
  readonly shares?: readonly string[];
  /** Seconds by which each node's uptime is ahead of the one before; default 0. */
  readonly clockOffset?: number;
  readonly name?: string;
  /** Seconds after which a silent node is taken for dead; default 60. */
  readonly deadAfterS?: number;
  /** How memory travels in moves that do not say it; default what KRG_MODE says, else auto. */
  readonly mode?: string;
}

export interface ExecOptions {
  /** What the command reads; default nothing. */
  readonly stdin?: string;
  readonly timeoutMs?: number;
  readonly cwd?: string;
  readonly env?: NodeJS.ProcessEnv;
}

const runningLabs = new Set<Lab>();
/** What cluster-environment.cjs keeps from one file of a worker to the next: a lab may outlive its file, and its name too. */
const workerState = (globalThis as { krgKept?: { started: number } }).krgKept ?? { started: 0 };

// Nodes get CPUs in turn, and most happens on the first node: those of test files that run side by side begin
// with different ones.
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

/** Starts a lab under a name of its own; it is stopped after the file's last test at the latest. */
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

/** Runs `body` with a lab and stops the lab whatever happens. */
export async function withLab<T>(options: LabOptions, body: (lab: Lab) => Promise<T>): Promise<T> {
  const lab = await startLab(options);
  try {
    return await body(lab);
  } finally {
    await lab.stop();
  }
}

/** A name no other test file or worker uses. */
export function freshLabName(): string {
  return `krgt${process.pid}-${(workerState.started += 1)}`;
}

/** Starts krglab itself; for tests of krglab. */
export function spawnKrglab(args: readonly string[], options: ExecOptions = {}): TestProcess {
  if (!existsSync(join(ROOT, 'dist/lab/main.js')))
    throw new Error('dist/lab/main.js is missing: run "npm run build" first');
  return new TestProcess(KRGLAB, args, {
    cwd: options.cwd ?? ROOT,
    env: options.env ?? process.env,
    stdin: options.stdin,
  });
}

export class Lab {
  constructor(
    readonly name: string,
    protected guardian?: ChildProcess,
  ) {}

  /** Has it stopped after the file's last test at the latest. */
  register(): void {
    runningLabs.add(this);
  }

  /** Runs a command in a node to its end. */
  async exec(node: string, argv: readonly string[], options: ExecOptions = {}): Promise<CommandResult> {
    return this.spawn(node, argv, { stdin: '', ...options }).result(options.timeoutMs ?? EXEC_TIMEOUT_MS);
  }

  /** Like `exec`; throws unless the command succeeds. Its stdout, without the last line end. */
  async output(node: string, argv: readonly string[], options: ExecOptions = {}): Promise<string> {
    return stdoutOrThrow(`${argv.join(' ')} in ${node}`, await this.exec(node, argv, options));
  }

  /** Starts a command in a node; its stdin stays open unless `stdin` is given. */
  spawn(node: string, argv: readonly string[], options: ExecOptions = {}): TestProcess {
    const enterArgs = this.#enterArguments(node, argv, options.cwd);
    // it says why not
    if (enterArgs === undefined) return spawnKrglab(this.#execArguments(node, argv), options);
    return new TestProcess(KRG_ENTER, enterArgs, {
      cwd: options.cwd ?? ROOT,
      env: options.env ?? process.env,
      stdin: options.stdin,
      detached: true,
    });
  }

  /** The command line that runs a program in a node, for a terminal emulator to start. */
  execCommand(node: string): string {
    return [KRGLAB, ...this.#execArguments(node, [])].join(' ');
  }

  /** Power loss. */
  async kill(node: string): Promise<void> {
    await this.runKrglab(['kill', node]);
  }

  async boot(node: string): Promise<void> {
    await this.runKrglab(['boot', node]);
  }

  async partition(from: string, to: string, options: { oneWay?: boolean } = {}): Promise<void> {
    await this.runKrglab(['partition', from, to, ...(options.oneWay === true ? ['--one-way'] : [])]);
  }

  /** Ends the cuts between two nodes, or all. */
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

  /** The PID of a node's first process as the machine sees it. */
  initPid(node: string): number {
    const init = JSON.parse(readFileSync(join('/run', `krglab-${this.name}`, node, 'init.json'), 'utf8')) as {
      pid: number;
    };
    return init.pid;
  }

  /** A krglab command about this lab; throws unless it succeeds. */
  async runKrglab(args: readonly string[]): Promise<string> {
    const result = await spawnKrglab(['--name', this.name, ...args], { stdin: '' }).result(
      LIFECYCLE_TIMEOUT_MS,
    );
    return stdoutOrThrow(`krglab ${args.join(' ')}`, result);
  }

  /**
   * A process that stops the lab when this one is gone, however it went: its stdin ends. Whoever ends a whole
   * run by SIGTERM (scripts/lib/survivors.sh) does not end it. It looks twice, because a start that was under
   * way may come into being after the first look.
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

  // What krglab exec would start: without a Node.js of its own for each command of a test, of which there are
  // thousands.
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
