// What programs of a name have computed so far, and whether it pays to have the next one born elsewhere. A
// name is that of the executed file; of a shell or interpreter with what it runs ("dash:gcc").

/** What one has computed moves the mean by a quarter: a name means something else in the next directory. */
const CPU_TIME_WEIGHT = 1 / 4;
/** Until a birth elsewhere was measured, in ms. */
const INITIAL_LAUNCH_COST_MS = 100;
/**
 * A dearer birth than before moves the cost by this part only: it was the machine that was busy. A cheaper
 * one counts at once.
 */
const COST_WEIGHT = 1 / 16;
/** Each program that ends takes this part off what a birth costs more than at first: else none might be tried again. */
const COST_DECAY = 1 / 64;
/** What cannot be born elsewhere is left alone for so long, in ms: trying costs a detour every time. */
const REFUSAL_BACKOFF_MS = 10_000;
/** A program that computes no longer has ended before anybody could want it back at its home, in ms. */
const SHORT_LIVED_MS = 60_000;
const MAX_NAMES = 2_000; // half of what native/exec-watch/agent-pipe.c keeps

/**
 * They start others, which find places of their own; or they are krg's, or look at their own node; or a
 * person sits before them.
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
  'apt', // what it installs has systemd start services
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
  /^krg(?:adm|d|lab|run|sh|ps|top|pstree|pgrep|kill|pkill|renice|wait|capset|-(?:init|lab-enter|inject|deputy|shim|user-files|criu-worker|exec-watch|pages|proc-view|procfs))$/;
/**
 * Parts of a compiler hand each other files in /tmp, which nodes need not share: they go with their driver.
 */
const COMPILER_STAGE =
  /^(?:.*-)?(?:as|ld|ld\.\w+|gold|cc1|cc1plus|cc1obj|f951|gnat1|lto1|lto-wrapper|collect2)$/;
/** A shell that nothing was given to run reads from a person or a pipe. */
const BARE_SHELL = /^(?:ba|da|z|k|mk)?sh:?$/;

/**
 * never: it stays, whatever is learnt. brief: it computes less than a birth elsewhere costs. unfit: it could
 * not be born elsewhere lately. long: it pays where no CPU is free. unknown: none has ended yet.
 */
export type ProgramClass = 'never' | 'brief' | 'unfit' | 'long' | 'unknown';

export class ProgramLifetimes {
  private readonly meanCpuMs = new Map<string, number>();
  private readonly refusedUntilMs = new Map<string, number>();
  private launchCostMs: number | undefined;

  /** What a birth elsewhere costs while the machines are not busy, in ms. */
  get costMs(): number {
    return this.launchCostMs ?? INITIAL_LAUNCH_COST_MS;
  }

  /** `runningMs`: what one that has not ended yet has computed. */
  classify(name: string, runningMs: number, nowMs: number): ProgramClass {
    if (isAlwaysLocal(name)) return 'never';
    const meanMs = this.meanCpuMs.get(name);
    if (Math.max(meanMs ?? 0, runningMs) <= this.costMs) return meanMs === undefined ? 'unknown' : 'brief';
    return nowMs < (this.refusedUntilMs.get(name) ?? 0) ? 'unfit' : 'long';
  }

  /** Whether those of this name have ended soon so far, as compilers do. */
  isShortLived(name: string): boolean {
    return (this.meanCpuMs.get(name) ?? Infinity) <= SHORT_LIVED_MS;
  }

  /** One has ended that computed for so many ms. */
  recordExit(name: string, cpuMs: number): void {
    if (this.costMs > INITIAL_LAUNCH_COST_MS)
      this.launchCostMs = this.costMs - (this.costMs - INITIAL_LAUNCH_COST_MS) * COST_DECAY;
    const before = this.meanCpuMs.get(name);
    this.meanCpuMs.delete(name); // the first of the map is the one nobody has used for longest
    this.meanCpuMs.set(name, before === undefined ? cpuMs : before + (cpuMs - before) * CPU_TIME_WEIGHT);
    const [oldest] = this.meanCpuMs.keys();
    if (this.meanCpuMs.size > MAX_NAMES && oldest !== undefined) this.meanCpuMs.delete(oldest);
  }

  /** One was born elsewhere, which took so many ms. */
  recordLaunch(costMs: number): void {
    this.launchCostMs = costMs < this.costMs ? costMs : this.costMs + (costMs - this.costMs) * COST_WEIGHT;
  }

  /** One could not be born elsewhere. */
  recordRefusal(name: string, nowMs: number): void {
    if (this.refusedUntilMs.size >= MAX_NAMES) this.refusedUntilMs.clear();
    this.refusedUntilMs.set(name, nowMs + REFUSAL_BACKOFF_MS);
  }
}

/** Whether a program of this name is there to start others. */
export function isLauncher(name: string): boolean {
  return LAUNCHER_NAMES.has(name);
}

/**
 * Whether a unit whose root has DISTANT_FORK spreads: then its parts find places of their own, which they
 * would not any more if it went as a whole. `running` of its processes run at once.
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
