// What the figures about memory share: moving a victim there and back, doing that seven times while the time
// lasts, and warming the machine's memory.
import { freemem } from 'node:os';
import { DowntimeFixture } from './downtime-fixture';
import type { BenchLab } from './lab';
import { ROUNDS } from '../report/rows';
import { readTrace, type Trace } from '../report/trace';

/** Of the victim's memory at once, at most: the program, its images at both ends, the restored program. */
export const MAX_MEMORY_COPIES = 4.5;

/** At least one, up to seven while the time lasts. */
export async function repeatUntil<T>(
  deadlineMs: number,
  runRound: (round: number) => Promise<T>,
): Promise<T[]> {
  const results: T[] = [];
  while (results.length < ROUNDS && (results.length < 1 || performance.now() < deadlineMs))
    results.push(await runRound(results.length));
  return results;
}

/** Moves it to n2 in even rounds and back in odd ones; over when its memory has left the source too. */
export async function migrateAlternating(
  lab: BenchLab,
  pid: number,
  round: number,
  mode = 'auto',
): Promise<Trace> {
  return readTrace(
    await lab.exec('n1', ['migrate', '--trace', '--mode', mode, String(pid), round % 2 === 0 ? 'n2' : 'n1']),
  );
}

/**
 * A virtual machine gets its memory from the host when it is first touched, which is slow: whoever is
 * measured first must not pay for that alone. Fills as much as the moves will use and gives it back.
 */
export async function warmUpMemory(lab: BenchLab, program: string, sizeMib: number): Promise<void> {
  await (
    await DowntimeFixture.start(lab, program, { sizeMib: Math.ceil(sizeMib * MAX_MEMORY_COPIES) })
  ).kill();
}

/** Why a victim of that size is not measured here, for want of memory or by KRG_BENCH_MIB; undefined when it is. */
export function sizeSkipReason(sizeMib: number): string | undefined {
  const limitMib = Number(process.env['KRG_BENCH_MIB'] ?? Infinity);
  if (sizeMib > limitMib) return `skipped: KRG_BENCH_MIB is ${limitMib}`;
  const freeMib = Math.round(freemem() / 2 ** 20);
  return sizeMib * MAX_MEMORY_COPIES > freeMib
    ? `${freeMib} MiB are free and ${sizeMib * MAX_MEMORY_COPIES} MiB are needed`
    : undefined;
}
