// Formats the progress display and the final report of the load-balancing demo, which runs busy loops in a
// cluster. This module does no I/O.
import type { Batch, LoopRecord } from './batch';
import { expectedOutput, LOOPS } from './loops';

export interface Outcome {
  readonly batch: Batch;
  /** The output of each loop, by loop number. */
  readonly outputs: ReadonlyMap<number, string>;
  readonly rounds: number;
}

const PROGRESS_WIDTH = 40;
/**
 * The comparison counts as unfair if other programs took more than this share of the CPU. The agent, the
 * startup and the polling always take some CPU time.
 */
const UNFAIR_SHARE = 0.2;
// Characters per unit of load, chosen so that a bar followed by six PIDs fits in 80 columns.
const BAR_PER_LOAD = 4;
const BAR_WIDTH = LOOPS * BAR_PER_LOAD + BAR_PER_LOAD;

/**
 * Returns the fraction of the total work that is done, from 0 to 1, estimated from CPU time. A loop that has
 * exited counts as complete.
 */
export function progressOf(batch: Batch, loopCpuMs: number): number {
  const done = batch.loops.map((loop) =>
    loop.status === undefined ? Math.min(0.99, loop.cpuMs / loopCpuMs) : 1,
  );
  return done.reduce((sum, share) => sum + share, 0) / LOOPS;
}

/**
 * Returns the frame that is redrawn once per second: the overall progress, and a load bar and the loops' PIDs
 * for each node.
 */
export function drawFrame(title: string, batch: Batch, loopCpuMs: number): string[] {
  const progress = progressOf(batch, loopCpuMs);
  const bar = '#'.repeat(Math.round(progress * PROGRESS_WIDTH)).padEnd(PROGRESS_WIDTH, '.');
  const nodes = batch.view?.nodes ?? [];
  return [
    `${title}  ${seconds(batch.elapsedMs).padStart(5)} s  [${bar}] ${percent(progress)}`,
    ...nodes.map(({ name, load }) => {
      const length = Math.min(BAR_WIDTH, Math.round(load * BAR_PER_LOAD));
      return `  ${name} |${'='.repeat(length).padEnd(BAR_WIDTH)}| ${load.toFixed(1).padStart(4)}  ${pidsOn(batch, name).join(' ')}`;
    }),
  ];
}

/** Returns the progress and each node's load and PIDs in one line, for output that is not a terminal. */
export function drawLine(title: string, batch: Batch, loopCpuMs: number): string {
  const nodes = (batch.view?.nodes ?? []).map(
    ({ name, load }) => `${name} ${load.toFixed(1)}: ${pidsOn(batch, name).join(' ') || '-'}`,
  );
  return [
    `${title} ${seconds(batch.elapsedMs)} s`,
    percent(progressOf(batch, loopCpuMs)).trim(),
    ...nodes,
  ].join(' | ');
}

/** Returns whether every loop exited with status 0 and wrote exactly the expected output. */
export function isCorrect(outcome: Outcome): boolean {
  return outcome.batch.loops.every((loop) => loop.status === 0 && hasCorrectOutput(outcome, loop));
}

/**
 * Returns the final table: the nodes that each loop visited, the exit status seen by the shell, and the
 * loop's output.
 */
export function drawOutcome(outcome: Outcome): string[] {
  const rows = outcome.batch.loops.map((loop) => [
    String(loop.pid),
    loop.visited.join(' > ') || '-',
    String(loop.migrations),
    String(loop.status ?? '-'),
    hasCorrectOutput(outcome, loop)
      ? `done ${outcome.rounds} (correct)`
      : `WRONG: ${JSON.stringify(outcome.outputs.get(loop.number))}`,
  ]);
  return alignColumns([['PID', 'NODES VISITED', 'NMIGS', 'EXIT STATUS', 'OUTPUT'], ...rows]);
}

/** Returns the closing lines: the total run times with balancing off and on, and the speedup. */
export function drawComparison(off: Batch, on: Batch): string[] {
  return [
    `all six done, balancing off: ${seconds(off.elapsedMs)} s`,
    `all six done, balancing on:  ${seconds(on.elapsedMs)} s`,
    `${(off.elapsedMs / on.elapsedMs).toFixed(2)} times as fast`,
    ...(lostShare(off) > UNFAIR_SHARE
      ? [
          `(other programs used ${percent(lostShare(off)).trim()} of n1's CPU in the first run, so the speedup is overstated)`,
        ]
      : []),
  ];
}

// Returns the share of the CPU that other programs took during the run with balancing off. In that run all
// loops share one CPU, so any time that the loops did not use went to other programs.
function lostShare(off: Batch): number {
  return 1 - off.loops.reduce((sum, loop) => sum + loop.cpuMs, 0) / off.elapsedMs;
}

function pidsOn(batch: Batch, node: string): number[] {
  return (batch.view?.loops ?? [])
    .filter((loop) => loop.node === node)
    .map((loop) => loop.pid)
    .sort((a, b) => a - b);
}

function hasCorrectOutput({ outputs, rounds }: Outcome, loop: LoopRecord): boolean {
  return outputs.get(loop.number) === expectedOutput(rounds);
}

function alignColumns(rows: readonly string[][]): string[] {
  const widths = (rows[0] ?? []).map((_, column) => Math.max(...rows.map((row) => row[column]?.length ?? 0)));
  return rows.map((row) =>
    row
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join('  ')
      .trimEnd(),
  );
}

function seconds(ms: number): string {
  return (ms / 1000).toFixed(1);
}

function percent(share: number): string {
  return `${Math.round(share * 100)} %`.padStart(5);
}
