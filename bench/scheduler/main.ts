// npm run bench:scheduler [-- FIGURE[/SETTING[/NODES[/SEED]]]... | lab | show | same] (docs/scheduling.md):
// simulates what is not simulated yet, as long as there is time, and writes bench/results/scheduler.md anew.
import { allCells, experimentNames, SEEDS, SIZES } from './cells';
import { keyOf, type Cell } from './cell';
import { benchLab } from './lab';
import { publishAll } from './publish';
import { runCells } from './run-cells';
import { findChangedCells } from './recheck';
import { codeHash, ResultStore } from './store';
import { countVerdicts } from './table';

const DEFAULT_SECONDS = 1_800;

// A number above 0 from the environment; anything else is said and ends the program.
function positiveNumberFromEnv(name: string, defaultValue: number): number {
  const value = Number(process.env[name] ?? defaultValue);
  if (value > 0) return value;
  throw new RangeError(
    `${name} is ${process.env[name] ?? ''}: expected a number above 0, such as ${defaultValue}`,
  );
}

// By its figure, or by the beginning of its key.
function matchesCell(cell: Cell, name: string): boolean {
  return `${keyOf(cell)}/`.startsWith(`${name}/`);
}

/** Up to this size cells are run again to see whether they find the same: a minute or so each. */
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

/** Exit 2 for a name that is no figure or a setting that is no number, 1 when something failed. */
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
  // whatever simulations found is left alone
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
