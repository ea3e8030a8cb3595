// Entry point of the scheduler benchmark (see docs/reference/performance.md):
//
//   npm run bench:scheduler [-- EXPERIMENT[/SETTING[/NODES[/SEED]]]... | lab | show | same]
//
// Runs the cells (simulation runs) that have no stored result yet, until the time budget is spent, and
// regenerates bench/results/scheduler.md. `lab` measures real agents instead. `show` only regenerates the
// report. `same` rechecks a sample of the results stored by an older version of the code, and keeps those
// results if the sample is unchanged.
import { allCells, experimentNames, SEEDS, SIZES } from './cells';
import { keyOf, type Cell } from './cell';
import { benchLab } from './lab';
import { publishAll } from './publish';
import { runCells } from './run-cells';
import { findChangedCells } from './recheck';
import { codeHash, ResultStore } from './store';
import { countVerdicts } from './table';

const DEFAULT_SECONDS = 1_800;

// Reads a positive number from an environment variable. Any other value throws a RangeError, which ends the
// program with exit code 2.
function positiveNumberFromEnv(name: string, defaultValue: number): number {
  const value = Number(process.env[name] ?? defaultValue);
  if (value > 0) return value;
  throw new RangeError(
    `${name} is ${process.env[name] ?? ''}: expected a number above 0, such as ${defaultValue}`,
  );
}

// Returns whether `name` is the cell's experiment name, or a longer prefix of the cell's key.
function matchesCell(cell: Cell, name: string): boolean {
  return `${keyOf(cell)}/`.startsWith(`${name}/`);
}

/**
 * The largest cluster size for which `same` reruns cells to compare the results. Such a cell takes up to
 * about a minute.
 */
const MAX_RECHECK_NODES = 100;

async function adoptStoredResults(cells: readonly Cell[], store: ResultStore): Promise<boolean> {
  const changed = await findChangedCells(cells, store.staleResults, MAX_RECHECK_NODES, (line) =>
    process.stdout.write(`${line}\n`),
  );
  if (changed.length === 0) store.add(...store.staleResults);
  else
    process.stderr.write(
      `bench:scheduler: the simulated behavior has changed, so these results must be measured again: ${changed.join(', ')}\n`,
    );
  return changed.length === 0;
}

/**
 * Runs the selected cells and publishes the report.
 *
 * @returns the exit code: 2 for an unknown experiment name, 1 if a cell or a recheck failed, otherwise 0
 * @throws {RangeError} if a KRG_BENCH_* variable is not a positive number
 */
export async function main(names: readonly string[]): Promise<number> {
  const cells = allCells();
  const validNames = [...experimentNames(cells), 'lab', 'show', 'same'];
  const unknown = names.find(
    (name) => !validNames.includes(name) && !cells.some((cell) => matchesCell(cell, name)),
  );
  if (unknown !== undefined) {
    process.stderr.write(
      `bench:scheduler: unknown benchmark ${unknown}. Available: ${validNames.join(', ')}\n`,
    );
    return 2;
  }
  const budget = {
    seconds: positiveNumberFromEnv('KRG_BENCH_SECONDS', DEFAULT_SECONDS),
    workers: positiveNumberFromEnv('KRG_BENCH_WORKERS', 1),
    seeds: positiveNumberFromEnv('KRG_BENCH_SEEDS', SEEDS),
  };
  if (names.includes('lab')) await benchLab(positiveNumberFromEnv('KRG_BENCH_LOOP_SCALE', 1));
  // If only `lab` was requested, leave the simulation results untouched.
  if (names.length > 0 && names.every((name) => name === 'lab')) return 0;
  const code = codeHash();
  const store = new ResultStore(code);
  if (names.includes('same') && !(await adoptStoredResults(cells, store))) return 1;
  const selected = cells.filter(
    (cell) =>
      cell.seed <= budget.seeds && (names.length === 0 || names.some((name) => matchesCell(cell, name))),
  );
  const outcome = await runCells(selected, store, budget, (line) => process.stdout.write(`${line}\n`));
  publishAll(store.all(), code, cells.filter((cell) => !store.has(cell)).length);
  const { yes, no, unmeasured } = countVerdicts(store.all(), SIZES);
  process.stdout.write(
    `${outcome.ran} cells run, ${outcome.remaining} left. ${yes} of ${yes + no + unmeasured} targets reached, ${unmeasured} not measured.\nFull report: bench/results/scheduler.md.\n`,
  );
  for (const { key, failed } of outcome.failed)
    process.stderr.write(`bench:scheduler: ${key}: ${failed ?? ''}\n`);
  return outcome.failed.length === 0 ? 0 : 1;
}

main(process.argv.slice(2))
  .then((code) => {
    process.exitCode = code;
  })
  .catch((error: unknown) => {
    process.stderr.write(`bench:scheduler: ${error instanceof Error ? error.message : String(error)}\n`);
    process.exitCode = error instanceof RangeError ? 2 : 1;
  });
