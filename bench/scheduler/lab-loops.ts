// Twelve busy loops of unequal length, and the ways to get them done on the two nodes of a lab. Each way
// returns the seconds from the first start to the last end.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { mulberry32 } from '../../test/helpers/random';
import { pareto } from '../../test/sim/workloads/lifetimes';
import type { BenchLab } from '../measures/lab';
import type { SshPeer } from '../peers/ssh-peer';
import { REPO_ROOT } from './store';

const LOOPS = 12;

/**
 * CPU seconds of each: lifetimes 1/T from 3 to 36 s, drawn once with seed 1 so that every run has the same.
 */
export function loopLengths(): number[] {
  const [rng, lifetimes] = [mulberry32(1), pareto(1, 3, 36)];
  return Array.from({ length: LOOPS }, () => lifetimes.draw(rng));
}

/** All work on two CPUs, or the longest alone: no schedule is shorter. */
export function lowerBoundSeconds(seconds: readonly number[]): number {
  return Math.max(seconds.reduce((sum, value) => sum + value, 0) / 2, ...seconds);
}

/**
 * The best split without migration: longest first, each to the node that has less (Graham 1969: within 7/6 of
 * the best for two).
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

export class Loops {
  private readonly rounds: readonly number[];

  /** `roundsASecond`: of the outer loop, on a CPU of a node while both nodes compute. */
  constructor(
    private readonly lab: BenchLab,
    roundsPerSecond: number,
    lengths: readonly number[],
  ) {
    this.rounds = lengths.map((seconds) => Math.round(seconds * roundsPerSecond));
  }

  /** Rounds a second of one loop on each node at the same time: the mean of the two. */
  static async calibrate(lab: BenchLab): Promise<number> {
    const rounds = 12_000;
    const durations = await Promise.all(
      ['n1', 'n2'].map((node) => measureSeconds(() => lab.shell(node, loopCommand(rounds)))),
    );
    return rounds / (durations.reduce((sum, seconds) => sum + seconds, 0) / durations.length);
  }

  /** All on n1, may move; krg does the rest. */
  runOnOneNode(): Promise<number> {
    return this.run('n1', ['krgcapset -d +CAN_MIGRATE', ...this.backgroundScript(this.allIndexes())]);
  }

  /** All through krgrun, so that each is born where there is room. */
  runWithKrgrun(): Promise<number> {
    return this.run('n1', this.backgroundScript(this.allIndexes(), 'krgrun --best '));
  }

  /** Each on a node that is fixed before it begins. */
  async runSplit(nodes: readonly (readonly number[])[]): Promise<number> {
    return measureSeconds(async () => {
      await Promise.all(
        nodes.map((indexes, position) => this.run(`n${position + 1}`, this.backgroundScript(indexes))),
      );
    });
  }

  /** GNU parallel over ssh: `slots` at once on each node, the next one where a slot is free. */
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

  // Every loop says that it ended well; one that did not would make the figure worthless.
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

/** Where scripts/setup-bench found GNU parallel; undefined when there is none. */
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
