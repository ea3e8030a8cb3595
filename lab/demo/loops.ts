// The workload of the load-balancing demo: ordinary awk busy loops, as a user would type them into a shell,
// calibrated to use a chosen amount of CPU time.
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { refusal } from '../../proto/errors';
import { LabRefusal } from '../refusal';

export const LOOPS = 6;

/** Long enough that awk's startup time is negligible, and short enough not to keep the user waiting. */
const CALIBRATION_CPU_MS = 800;

const run = promisify(execFile);

/**
 * Returns the awk test program that circulated among ClusterKnoppix users, with `rounds` outer iterations.
 */
export function loopProgram(rounds: number): string {
  return `BEGIN {for(i=0; i<${rounds}; i++) for(j=0; j<10000; j++); print "done", i}`;
}

/** Returns the number of rounds that take about `cpuMs` of CPU time on this machine. */
export async function calibrate(cpuMs: number, signal: AbortSignal): Promise<number> {
  for (let rounds = 50; rounds < 2 ** 30; rounds *= 3) {
    const usedMs = await measure(rounds, signal);
    if (usedMs >= CALIBRATION_CPU_MS) return Math.max(1, Math.round((rounds * cpuMs) / usedMs));
  }
  throw new LabRefusal(refusal('demo-calibration-failed'));
}

/**
 * Returns the shell script that starts the loops and waits for each. The script prints "pid K PID" after
 * starting loop K, and "status K N" when the shell's `wait` returns N. Loop K writes to out.K in the working
 * directory.
 */
export function launchScript(rounds: number): string {
  const numbers = Array.from({ length: LOOPS }, (_, index) => index + 1);
  return [
    'krgcapset -d +CAN_MIGRATE || exit',
    ...numbers.map((k) => `awk '${loopProgram(rounds)}' > out.${k} & pid${k}=$!; echo pid ${k} $!`),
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
async function measure(rounds: number, signal: AbortSignal): Promise<number> {
  const { stdout } = await run('sh', ['-c', `awk '${loopProgram(rounds)}' >/dev/null; times`], { signal });
  const [minutes, seconds] = /^\S+ \S+\n(\d+)m([\d.]+)s/m.exec(stdout)?.slice(1) ?? [];
  return (Number(minutes) * 60 + Number(seconds)) * 1000;
}
