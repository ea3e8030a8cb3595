// Tracks the CPU time that programs use, by name, to predict whether launching the next one on another node
// pays off. The home node's agent consults the statistics when a process with the `DISTANT_FORK` capability
// calls execve. A name is that of the executed file. For a shell or interpreter, the name includes the
// program being run, as in "dash:gcc". See docs/design/remote-exec.md.

/**
 * Weight of a new measurement in the mean CPU time. The weight is high, because the same program can behave
 * very differently in the next directory of a build.
 */
const CPU_TIME_WEIGHT = 1 / 4;
/** Cost of a remote launch that is assumed until one has been measured. */
const INITIAL_LAUNCH_COST_MS = 100;
/**
 * Weight of a launch that was slower than the current estimate. The weight is low, because the cause is
 * usually a busy machine. A faster launch replaces the estimate immediately.
 */
const COST_WEIGHT = 1 / 16;
/**
 * Each program exit removes this fraction of the estimate's excess over the initial cost. Otherwise a high
 * estimate could prevent all further remote launches, and so never be corrected.
 */
const COST_DECAY = 1 / 64;
/**
 * How long a program stays local after a refused remote launch. Every futile attempt delays the program's
 * start.
 */
const REFUSAL_BACKOFF_MS = 10_000;
/** Programs with at most this mean CPU time count as short-lived, and are not worth migrating back home. */
const SHORT_LIVED_MS = 60_000;
const MAX_NAMES = 2_000; // well within the name table of native/exec-watch/agent-pipe.c

/**
 * The programs in the next three lists always start locally. Launchers start other programs, which are placed
 * individually. Node-local programs belong to krg, or inspect or manage their own node. Interactive programs
 * have a user in front of them.
 */
const LAUNCHERS = [
  'make',
  'gmake',
  'ninja',
  'samu',
  'cmake',
  'parallel',
  'xargs',
  'nohup',
  'timeout',
  'time',
  'nice',
  'env',
  'setsid',
  'script',
  'strace',
  'gdb',
  'watch',
  'mpirun',
  'mpiexec',
];
const NODE_LOCAL_PROGRAMS = [
  'migrate',
  'mosctl',
  'mosmon',
  'checkpoint',
  'restart',
  'criu',
  'ps',
  'pgrep',
  'pkill',
  'pstree',
  'top',
  'htop',
  'free',
  'df',
  'mount',
  'umount',
  'ip',
  'hostname',
  'systemctl',
  'systemd-run',
  'service',
  'apt', // installing a package can start services on the node
  'apt-get',
  'dpkg',
  'docker',
  'podman',
];
const INTERACTIVE_PROGRAMS = [
  'ssh',
  'sshd',
  'sudo',
  'su',
  'login',
  'tmux',
  'screen',
  'vi',
  'vim',
  'vim.basic',
  'vim.tiny',
  'nano',
  'emacs',
  'less',
  'more',
  'man',
  'mc',
];
const LAUNCHER_NAMES: ReadonlySet<string> = new Set(LAUNCHERS);
const ALWAYS_LOCAL: ReadonlySet<string> = new Set([
  ...LAUNCHERS,
  ...NODE_LOCAL_PROGRAMS,
  ...INTERACTIVE_PROGRAMS,
]);
const KRG_PROGRAM =
  /^krg(?:adm|d|lab|run|sh|ps|top|pstree|pgrep|kill|pkill|renice|wait|capset|-(?:init|lab-enter|inject|deputy|shim|user-files|criu-worker|exec-watch|exit-watch|pages|proc-view|procfs))$/;
/**
 * Compiler stages pass files to each other through /tmp, which nodes may not share. The stages therefore run
 * on the same node as the compiler driver.
 */
const COMPILER_STAGE =
  /^(?:.*-)?(?:as|ld|ld\.\w+|gold|cc1|cc1plus|cc1obj|f951|gnat1|lto1|lto-wrapper|collect2)$/;
/** A shell without a script or command reads from a user or a pipe, so the shell starts locally. */
const BARE_SHELL = /^(?:ba|da|z|k|mk)?sh:?$/;

/**
 * The prediction for a program name:
 * - `never`: always starts locally, regardless of measurements.
 * - `brief`: uses less CPU time than a remote launch costs.
 * - `unfit`: a remote launch was recently refused.
 * - `long`: worth launching remotely when no local CPU is free.
 * - `unknown`: no program of this name has exited yet, or has used more CPU time than a remote launch costs.
 */
export type ProgramClass = 'never' | 'brief' | 'unfit' | 'long' | 'unknown';

/** The mean CPU time of each program name, and the estimated cost of a remote launch. */
export class ProgramLifetimes {
  private readonly meanCpuMs = new Map<string, number>();
  private readonly refusedUntilMs = new Map<string, number>();
  private launchCostMs: number | undefined;

  /** The estimated cost of a remote launch between machines that are not busy. */
  get costMs(): number {
    return this.launchCostMs ?? INITIAL_LAUNCH_COST_MS;
  }

  /**
   * Classifies a program name. `runningMs` is the CPU time used so far by a program of this name that is
   * still running.
   */
  classify(name: string, runningMs: number, nowMs: number): ProgramClass {
    if (isAlwaysLocal(name)) return 'never';
    const meanMs = this.meanCpuMs.get(name);
    if (Math.max(meanMs ?? 0, runningMs) <= this.costMs) return meanMs === undefined ? 'unknown' : 'brief';
    return nowMs < (this.refusedUntilMs.get(name) ?? 0) ? 'unfit' : 'long';
  }

  /**
   * Returns whether programs of this name have so far exited quickly, as compilers do. False for an unknown
   * name.
   */
  isShortLived(name: string): boolean {
    return (this.meanCpuMs.get(name) ?? Infinity) <= SHORT_LIVED_MS;
  }

  /** Records that a program of this name exited after using `cpuMs` of CPU time. */
  recordExit(name: string, cpuMs: number): void {
    if (this.costMs > INITIAL_LAUNCH_COST_MS)
      this.launchCostMs = this.costMs - (this.costMs - INITIAL_LAUNCH_COST_MS) * COST_DECAY;
    const before = this.meanCpuMs.get(name);
    // Reinserting keeps the map in LRU order, with the least recently used name first.
    this.meanCpuMs.delete(name);
    this.meanCpuMs.set(name, before === undefined ? cpuMs : before + (cpuMs - before) * CPU_TIME_WEIGHT);
    const [oldest] = this.meanCpuMs.keys();
    if (this.meanCpuMs.size > MAX_NAMES && oldest !== undefined) this.meanCpuMs.delete(oldest);
  }

  /** Records the measured cost of a remote launch. */
  recordLaunch(costMs: number): void {
    this.launchCostMs = costMs < this.costMs ? costMs : this.costMs + (costMs - this.costMs) * COST_WEIGHT;
  }

  /** Records that a remote launch of this program was refused. */
  recordRefusal(name: string, nowMs: number): void {
    if (this.refusedUntilMs.size >= MAX_NAMES) this.refusedUntilMs.clear();
    this.refusedUntilMs.set(name, nowMs + REFUSAL_BACKOFF_MS);
  }
}

/** Returns whether the program's purpose is to start other programs, like `make` or `xargs`. */
export function isLauncher(name: string): boolean {
  return LAUNCHER_NAMES.has(name);
}

/**
 * Returns whether a process tree whose root has the `DISTANT_FORK` capability spreads its children over the
 * cluster. Such a tree should not migrate as a whole, because its children would then no longer be placed
 * individually.
 *
 * @param names the command names of the tree's processes
 * @param running how many of those processes run concurrently
 */
export function distributesChildren(names: readonly string[], running: number): boolean {
  return names.length > 1 && (running > 1 || names.some(isLauncher));
}

function isAlwaysLocal(name: string): boolean {
  const [program = '', command = ''] = name.split(':');
  return (
    ALWAYS_LOCAL.has(program) ||
    KRG_PROGRAM.test(program) ||
    COMPILER_STAGE.test(program) ||
    BARE_SHELL.test(name) ||
    (program === 'node' && (ALWAYS_LOCAL.has(command) || KRG_PROGRAM.test(command)))
  );
}
