// The workload of the load-balancing demo: busy loops, calibrated to use a chosen amount of CPU time. In a
// lab, a loop is an ordinary awk program, as a user would type it into a shell. For rootless agents, a loop
// is a JavaScript task.
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { refusal } from '../../proto/errors';
import { LabRefusal } from '../refusal';

export const LOOPS = 6;

/** Long enough that the startup time is negligible, and short enough not to keep the user waiting. */
const CALIBRATION_CPU_MS = 800;

const run = promisify(execFile);

/**
 * Returns the awk test program that circulated among ClusterKnoppix users, with `rounds` outer iterations.
 */
export function loopProgram(rounds: number): string {
  return `BEGIN {for(i=0; i<${rounds}; i++) for(j=0; j<10000; j++); print "done", i}`;
}

/** A kind of busy loop, as shell code. Every kind prints `expectedOutput(rounds)` at its end. */
export interface Loop {
  /** Prepares the shell that starts the loops. */
  readonly prelude: string;
  /** Runs one loop that can migrate. */
  readonly command: (rounds: number) => string;
  /** Does the same work without a cluster, for calibration. */
  readonly trial: (rounds: number) => string;
}

const awkCommand = (rounds: number): string => `awk '${loopProgram(rounds)}'`;

export const AWK_LOOP: Loop = {
  prelude: 'krgcapset -d +CAN_MIGRATE || exit',
  command: awkCommand,
  trial: awkCommand,
};

// One round of the task. Each round depends on the previous one, so the compiler cannot skip the work.
const ROUND =
  'const round = (x) => { for (let j = 0; j < 1e5; j++) x = (Math.imul(x, 69069) + 1) | 0; return x; };';

/** The source of the task that rootless agents migrate. The state is all that a migration carries. */
export const LOOP_TASK = `const { defineTask } = require('krg/task');
${ROUND}
module.exports = defineTask({
  init: (rounds) => ({ rounds, i: 0, x: 1 }),
  async run(state, ctx) {
    while (state.i < state.rounds) {
      state.x = round(state.x);
      state.i += 1;
      if (ctx.due()) await ctx.checkpoint(state);
    }
    // Verify x with the closed form of the generator: each bit of the step count squares the step.
    let [x, a, c] = [1, 69069, 1];
    for (let steps = state.rounds * 1e5; steps > 0; steps = Math.floor(steps / 2)) {
      if (steps % 2 === 1) x = (Math.imul(x, a) + c) | 0;
      [a, c] = [Math.imul(a, a), Math.imul(a + 1, c)];
    }
    return x === state.x ? 'done ' + state.i : 'corrupt state';
  },
});
`;

/** Returns the loop that runs `file`, which must contain `LOOP_TASK`. */
export function taskLoop(file: string): Loop {
  return {
    prelude: ':',
    command: (rounds) => `krgrun --home --task ${quote(file)} ${rounds}`,
    trial: (rounds) =>
      `${quote(process.execPath)} -p '${ROUND} let x = 1; for (let i = 0; i < ${rounds}; i++) x = round(x); x'`,
  };
}

function quote(word: string): string {
  return `'${word.replaceAll("'", "'\\''")}'`;
}

/** Returns the number of rounds that take about `cpuMs` of CPU time on this machine. */
export async function calibrate(cpuMs: number, signal: AbortSignal, loop = AWK_LOOP): Promise<number> {
  for (let rounds = 50; rounds < 2 ** 30; rounds *= 3) {
    const usedMs = await measure(loop.trial(rounds), signal);
    if (usedMs >= CALIBRATION_CPU_MS) return Math.max(1, Math.round((rounds * cpuMs) / usedMs));
  }
  throw new LabRefusal(refusal('demo-calibration-failed'));
}

/**
 * Returns the shell script that starts the loops and waits for each. The script prints "pid K PID" after
 * starting loop K, and "status K N" when the shell's `wait` returns N. Loop K writes to out.K in the working
 * directory.
 */
export function launchScript(loop: Loop, rounds: number): string {
  const numbers = Array.from({ length: LOOPS }, (_, index) => index + 1);
  return [
    loop.prelude,
    ...numbers.map((k) => `${loop.command(rounds)} > out.${k} & pid${k}=$!; echo pid ${k} $!`),
    ...numbers.map((k) => `wait $pid${k}; echo status ${k} $?`),
  ].join('\n');
}

/** Returns the exact output of a loop that ran correctly to its end. */
export function expectedOutput(rounds: number): string {
  return `done ${rounds}\n`;
}

export function readOutput(folder: string, loop: number): string {
  return readFileSync(join(folder, `out.${loop}`), 'utf8');
}

// Returns the CPU time of a loop in milliseconds. With wall-clock time, other load on the machine would make
// the calibrated loops too short.
async function measure(command: string, signal: AbortSignal): Promise<number> {
  const { stdout } = await run('sh', ['-c', `${command} >/dev/null; times`], { signal });
  const [minutes, seconds] = /^\S+ \S+\n(\d+)m([\d.]+)s/m.exec(stdout)?.slice(1) ?? [];
  return (Number(minutes) * 60 + Number(seconds)) * 1000;
}
