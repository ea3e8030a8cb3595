// Helpers for the benchmarks that migrate large fixtures: migrating back and forth, repeating rounds within a
// time budget, and warming up the machine's memory.
import { freemem } from 'node:os';
import { DowntimeFixture } from './downtime-fixture';
import type { BenchLab } from './lab';
import { ROUNDS } from '../report/rows';
import { readTrace, type Trace } from '../report/trace';

/**
 * Peak memory use of a migration, as a multiple of the fixture's size. The peak covers the original process,
 * the images on both nodes and the restored process.
 */
export const MAX_MEMORY_COPIES = 4.5;

/**
 * Runs up to ROUNDS rounds and returns their results. Starts no new round after `deadlineMs` (a
 * performance.now() value), but always runs at least one.
 */
export async function repeatUntil<T>(
  deadlineMs: number,
  runRound: (round: number) => Promise<T>,
): Promise<T[]> {
  const results: T[] = [];
  while (results.length < ROUNDS && (results.length < 1 || performance.now() < deadlineMs))
    results.push(await runRound(results.length));
  return results;
}

/**
 * Migrates `pid` to n2 in even rounds and back to n1 in odd rounds. Resolves with the parsed `migrate
 * --trace` output once all memory has left the source.
 */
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
 * Touches and then frees as much memory as the migrations will use. A virtual machine obtains each page from
 * its host on first touch, which is slow. Without the warm-up, the first measurement would pay that cost
 * alone.
 */
export async function warmUpMemory(lab: BenchLab, program: string, sizeMib: number): Promise<void> {
  await (
    await DowntimeFixture.start(lab, program, { sizeMib: Math.ceil(sizeMib * MAX_MEMORY_COPIES) })
  ).kill();
}

/**
 * Returns the reason to skip a fixture of this size (too little free memory, or the limit KRG_BENCH_MIB), or
 * undefined if the size can be measured.
 */
export function sizeSkipReason(sizeMib: number): string | undefined {
  const limitMib = Number(process.env['KRG_BENCH_MIB'] ?? Infinity);
  if (sizeMib > limitMib) return `skipped: KRG_BENCH_MIB is ${limitMib}`;
  const freeMib = Math.round(freemem() / 2 ** 20);
  return sizeMib * MAX_MEMORY_COPIES > freeMib
    ? `${freeMib} MiB are free and ${sizeMib * MAX_MEMORY_COPIES} MiB are needed`
    : undefined;
}
