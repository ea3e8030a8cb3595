// How long commands take in n1, from before the fork to after the wait (bench/fixtures/spawn.c).
import type { BenchLab } from './lab';

const COUNT = 50;
const ROUNDS = 5; // in turns, so that all see the same machine

/** Milliseconds of each of `count` runs; `spawn` is the compiled program. Rejects when one fails. */
export async function timeCommand(
  lab: BenchLab,
  spawn: string,
  command: readonly string[],
  count = 1,
): Promise<number[]> {
  const text = await lab.exec('n1', [spawn, String(count), ...command]);
  return text
    .trim()
    .split('\n')
    .map((line) => Number(line) / 1e6);
}

/** Milliseconds of fifty runs of each of these. */
export async function measureStartTimes(
  lab: BenchLab,
  commands: ReadonlyArray<readonly string[]>,
): Promise<number[][]> {
  const spawn = lab.compile('spawn');
  const samples: number[][] = commands.map(() => []);
  for (let round = 0; round < ROUNDS; round++)
    for (const [index, command] of commands.entries())
      samples[index]?.push(...(await timeCommand(lab, spawn, command, COUNT / ROUNDS)));
  return samples;
}
