// Times commands on lab node n1, from before fork() to after waitpid(), using bench/fixtures/spawn.c.
import type { BenchLab } from './lab';

const COUNT = 50;
const ROUNDS = 5; // the commands alternate, so all see the same machine load

/**
 * Runs `command` `count` times and returns each duration in milliseconds. `spawn` is the path of the compiled
 * spawn.c. Rejects if a run fails.
 */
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

/** Runs each command COUNT times. Returns one array of durations in milliseconds per command. */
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
