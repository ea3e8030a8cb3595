// Tracks the CPU time and the round trips of programs, by name, to predict whether launching the next one on another node
// pays off. The home node's agent consults the statistics when a process with the `DISTANT_FORK` capability
// calls execve. A name is that of the executed file. For a shell or interpreter, the name includes the
// program being run, as in "dash:gcc". See docs/design/remote-exec.md.
import { COLD_ROUND_TRIPS } from './latency';

/**
 * Weight of a new measurement in a program's means. The weight is high, because the same program can behave
 * very differently in the next directory of a build.
 */
const MEAN_WEIGHT = 1 / 4;
/** Cost of a remote launch that is assumed until one has been measured. */
const INITIAL_LAUNCH_COST_MS = 100;
/**
 * Weight of a launch that was slower than the current estimate. The weight is low, because the cause is
 * usually a busy machine. A faster launch replaces the estimate immediately.
 */
const COST_WEIGHT = 1 / 16;
/**
 * Each program exit removes this fraction of an estimate's excess over its initial value. Otherwise a high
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
const MAX_NAMES = 2_000; // well within the name table of native/commands/exec-watch/agent-pipe.c

/** A program that is runnable for less than this fraction of its life gains little from a free CPU. */
const MIN_BUSY_SHARE = 0.25;

/** krg's own programs, which act on the node where they run. */
const KRG_PROGRAM =
  /^(?:node:)?(?:migrate|mosctl|mosmon|checkpoint|restart|criu|krg(?:adm|d|lab|run|sh|ps|top|pstree|pgrep|kill|pkill|renice|wait|capset|-(?:init|lab-enter|inject|deputy|shim|user-files|criu-worker|exec-watch|exit-watch|pages|proc-view|procfs)))$/;

/** The expected behavior of a program, from earlier programs of the same name. */
export interface ProgramEstimate {
  readonly cpuMs: number;
  /** How often the program would wait for its home node's files if the program ran on another node. */
  readonly roundTrips: number;
}

/** The times of one program on its home node, in ms. */
export interface ProgramTimes {
  /** The CPU time of the process itself. */
  readonly cpuMs: number;
  /** The CPU time of the children that the process has waited for. */
  readonly childrenCpuMs: number;
  /** The time for which the main thread has waited for a CPU. */
  readonly runQueueMs: number;
  readonly ageMs: number;
}

/**
 * Returns the CPU time that a remote launch of the program would have moved to a free CPU. The result is 0
 * for two kinds of programs:
 * - A launcher, such as a build tool or a compiler driver, whose children do most of the work. The children
 *   are placed individually, which is possible only while the launcher is at home.
 * - A program that mostly sleeps, such as an editor.
 */
export function movableCpuMs({ cpuMs, childrenCpuMs, runQueueMs, ageMs }: ProgramTimes): number {
  return childrenCpuMs > cpuMs || cpuMs + runQueueMs < MIN_BUSY_SHARE * ageMs ? 0 : cpuMs;
}

/**
 * The prediction for a program name:
 * - `never`: always starts locally, regardless of measurements.
 * - `brief`: uses less CPU time than a remote launch costs.
 * - `unfit`: a remote launch was recently refused.
 * - `long`: worth launching remotely when no local CPU is free.
 * - `unknown`: no program of this name has exited yet, or has used more CPU time than a remote launch costs.
 */
export type ProgramClass = 'never' | 'brief' | 'unfit' | 'long' | 'unknown';

/** The mean CPU time and the round trips of each program name, and the estimated cost of a remote launch. */
export class ProgramLifetimes {
  private readonly meanCpuMs = new Map<string, number>();
  private readonly roundTrips = new Map<string, number>();
  private readonly refusedUntilMs = new Map<string, number>();
  private launchCostMs: number | undefined;

  /** @param startsAtHome the names of the programs that always start locally (`balance.start_at_home`) */
  constructor(private readonly startsAtHome: readonly string[] = []) {}

  /** The estimated cost of a remote launch between machines that are not busy. */
  get costMs(): number {
    return this.launchCostMs ?? INITIAL_LAUNCH_COST_MS;
  }

  /**
   * Classifies a program name. `runningMs` is the CPU time used so far by a program of this name that is
   * still running.
   */
  classify(name: string, runningMs: number, nowMs: number): ProgramClass {
    if (this.isAlwaysLocal(name)) return 'never';
    const meanMs = this.meanCpuMs.get(name);
    if (Math.max(meanMs ?? 0, runningMs) <= this.costMs) return meanMs === undefined ? 'unknown' : 'brief';
    return nowMs < (this.refusedUntilMs.get(name) ?? 0) ? 'unfit' : 'long';
  }

  // The name of an interpreter without a script ends with the colon. Such an interpreter reads its program
  // from a user or a pipe, so earlier runs predict nothing.
  private isAlwaysLocal(name: string): boolean {
    return (
      name.endsWith(':') || KRG_PROGRAM.test(name) || this.startsAtHome.includes(name.replace(/:.*/, ''))
    );
  }

  /**
   * Returns the expected CPU time and round trips of the next program of this name, or undefined if nothing
   * is known. `runningMs` counts only until a program has exited, because one large input says little about
   * the next input.
   */
  estimate(name: string, runningMs = 0): ProgramEstimate | undefined {
    const cpuMs = this.meanCpuMs.get(name) ?? (runningMs > 0 ? runningMs : undefined);
    return cpuMs === undefined
      ? undefined
      : { cpuMs, roundTrips: this.roundTrips.get(name) ?? COLD_ROUND_TRIPS };
  }

  /** Records how often a program of this name has waited for its home node's files during a remote run. */
  recordRoundTrips(name: string, count: number): void {
    if (this.roundTrips.size >= MAX_NAMES) this.roundTrips.clear();
    const before = this.roundTrips.get(name) ?? count;
    this.roundTrips.set(name, before + (count - before) * MEAN_WEIGHT);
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
    const excess = (this.roundTrips.get(name) ?? 0) - COLD_ROUND_TRIPS;
    if (excess > 0) this.roundTrips.set(name, COLD_ROUND_TRIPS + excess * (1 - COST_DECAY));
    const before = this.meanCpuMs.get(name);
    // Reinserting keeps the map in LRU order, with the least recently used name first.
    this.meanCpuMs.delete(name);
    this.meanCpuMs.set(name, before === undefined ? cpuMs : before + (cpuMs - before) * MEAN_WEIGHT);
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

/**
 * Returns whether a process tree whose root has the `DISTANT_FORK` capability spreads its children over the
 * cluster. Such a tree should not migrate as a whole, because its children would then no longer be placed
 * individually.
 *
 * @param names the command names of the tree's processes
 * @param running how many of those processes run concurrently
 * @param launchers the programs that start at home, such as `make`
 */
export function distributesChildren(
  names: readonly string[],
  running: number,
  launchers: readonly string[],
): boolean {
  return names.length > 1 && (running > 1 || names.some((name) => launchers.includes(name)));
}
