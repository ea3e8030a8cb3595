// The workload of the scheduler's lab benchmark (lab.ts): twelve CPU-bound loops of unequal length, and
// several strategies for running the loops on two lab nodes. Each strategy returns the makespan, which is the
// seconds from the first start to the last exit.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { mulberry32 } from '../../test/helpers/random';
import { pareto } from '../../test/sim/workloads/lifetimes';
import type { BenchLab } from '../measures/lab';
import type { SshPeer } from '../peers/ssh-peer';
import { REPO_ROOT } from './store';

const LOOPS = 12;

/**
 * Returns the CPU seconds of each loop. The lengths follow a Pareto distribution (tail 1/T) between 3 and 36
 * s. The seed is fixed, so every run uses the same lengths.
 */
export function loopLengths(): number[] {
  const [rng, lifetimes] = [mulberry32(1), pareto(1, 3, 36)];
  return Array.from({ length: LOOPS }, () => lifetimes.draw(rng));
}

/**
 * Returns a lower bound for the makespan on two CPUs: half of the total work, or the longest loop, whichever
 * is greater.
 */
export function lowerBoundSeconds(seconds: readonly number[]): number {
  return Math.max(seconds.reduce((sum, value) => sum + value, 0) / 2, ...seconds);
}

/**
 * Returns a near-optimal static assignment of loop indexes to the two nodes. The loops are assigned longest
 * first, each to the node with less work. For two nodes, this rule is within 7/6 of the optimum (Graham
 * 1969).
 */
export function bestSplit(seconds: readonly number[]): [number[], number[]] {
  const nodes: [number[], number[]] = [[], []];
  const sum = (indexes: readonly number[]): number =>
    indexes.reduce((total, value) => total + (seconds[value] ?? 0), 0);
  for (const index of seconds
    .map((_, position) => position)
    .sort((left, right) => (seconds[right] ?? 0) - (seconds[left] ?? 0)))
    nodes[sum(nodes[0]) <= sum(nodes[1]) ? 0 : 1].push(index);
  return nodes;
}

/** Runs the loops in a lab. Each `run...` method is one strategy, and returns the makespan in seconds. */
export class Loops {
  private readonly rounds: readonly number[];

  /** `roundsPerSecond` is the result of calibrate(). `lengths` are the CPU seconds of the loops. */
  constructor(
    private readonly lab: BenchLab,
    roundsPerSecond: number,
    lengths: readonly number[],
  ) {
    this.rounds = lengths.map((seconds) => Math.round(seconds * roundsPerSecond));
  }

  /**
   * Returns the speed of a loop in outer iterations per second, averaged over both nodes while both nodes
   * compute.
   */
  static async calibrate(lab: BenchLab): Promise<number> {
    const rounds = 12_000;
    const durations = await Promise.all(
      ['n1', 'n2'].map((node) => measureSeconds(() => lab.shell(node, loopCommand(rounds)))),
    );
    return rounds / (durations.reduce((sum, seconds) => sum + seconds, 0) / durations.length);
  }

  /** Starts all loops on n1 with CAN_MIGRATE, and leaves the balancing to krg. */
  runOnOneNode(): Promise<number> {
    return this.run('n1', ['krgcapset -d +CAN_MIGRATE', ...this.backgroundScript(this.allIndexes())]);
  }

  /**
   * Starts all loops with `krgrun --best`, so that each loop is launched on the node with the most free
   * capacity.
   */
  runWithKrgrun(): Promise<number> {
    return this.run('n1', this.backgroundScript(this.allIndexes(), 'krgrun --best '));
  }

  /** Starts each loop on a predetermined node. `nodes` holds the loop indexes for n1 and for n2. */
  async runSplit(nodes: readonly (readonly number[])[]): Promise<number> {
    return measureSeconds(async () => {
      await Promise.all(
        nodes.map((indexes, position) => this.run(`n${position + 1}`, this.backgroundScript(indexes))),
      );
    });
  }

  /**
   * Runs the loops with GNU parallel over ssh. Each node runs `slots` loops concurrently, and the next loop
   * starts wherever a slot becomes free.
   */
  runWithParallel(program: string, ssh: SshPeer, slots: number): Promise<number> {
    const jobs = join(this.lab.directory, 'jobs');
    writeFileSync(jobs, `${this.rounds.map((rounds) => loopCommand(rounds)).join('\n')}\n`);
    const remote = join(this.lab.directory, 'remote');
    writeFileSync(remote, `#!/bin/sh\nshift\nexec ${ssh.command.map((arg) => `'${arg}'`).join(' ')} "$@"\n`, {
      mode: 0o755,
    });
    return this.run('n1', [
      `HOME=${this.lab.directory} ${program} --will-cite --ssh ${remote} --sshlogin ${slots}/:,${slots}/n2 <${jobs}`,
    ]);
  }

  private allIndexes(): number[] {
    return this.rounds.map((_, index) => index);
  }

  private backgroundScript(indexes: readonly number[], prefix = ''): string[] {
    return [...indexes.map((index) => `${prefix}${loopCommand(this.rounds[index] ?? 0)} &`), 'wait'];
  }

  // Runs a script and returns the elapsed seconds. Checks that every loop printed `done`, because a loop that
  // ended early would invalidate the measurement.
  private async run(node: string, lines: readonly string[]): Promise<number> {
    const expectedCount = lines.filter((text) => text.endsWith('&')).length || LOOPS;
    let output = '';
    const seconds = await measureSeconds(async () => {
      output = await this.lab.shell(node, lines.join('\n'));
    });
    const finishedCount = output.split('\n').filter((text) => text.startsWith('done')).length;
    if (finishedCount !== expectedCount)
      throw new Error(`${finishedCount} of ${expectedCount} loops exited successfully`);
    return seconds;
  }
}

/** Returns the GNU parallel command that scripts/setup-bench found, or undefined if there is none. */
export function findGnuParallel(): string | undefined {
  const rootFile = join(REPO_ROOT, 'dist', 'parallel-root');
  if (!existsSync(rootFile)) return undefined;
  const root = readFileSync(rootFile, 'utf8').trim();
  return root === '-' ? 'parallel' : join(root, 'usr/bin/parallel');
}

function loopCommand(rounds: number): string {
  return `awk 'BEGIN {for(i=0; i<${rounds}; i++) for(j=0; j<10000; j++); print "done", i}'`;
}

async function measureSeconds(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return (performance.now() - startMs) / 1000;
}
