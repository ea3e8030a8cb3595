// Runs one cell (simulation run) of the scheduler benchmark and prints the result as JSON: `node one-cell.js
// KEY`. run-cells.ts starts one such process per cell, so that cells share no memory and a crash affects only
// one cell.
import { allCells } from './cells';
import { keyOf, type CellResult } from './cell';

async function main(key: string): Promise<CellResult> {
  const cell = allCells().find((candidate) => keyOf(candidate) === key);
  if (cell === undefined) throw new Error(`unknown cell ${key}`);
  const { figure, setting, nodes, seed } = cell;
  const startMs = performance.now();
  const measurements = await cell.run();
  return {
    key,
    figure,
    setting,
    nodes,
    seed,
    ...measurements,
    wallSeconds: (performance.now() - startMs) / 1000,
    rssMb: process.resourceUsage().maxRSS / 1024,
  };
}

void main(process.argv[2] ?? '').then((result) =>
  process.stdout.write(
    JSON.stringify(result, (_key, value: unknown) =>
      typeof value === 'number' && !Number.isFinite(value) ? String(value) : value,
    ),
  ),
);
