// Runs one cell in a process of its own and prints what it found as JSON: `node one-cell.js KEY`. So cells do
// not share memory, and one that fails takes nobody along.
import { allCells } from './cells';
import { keyOf, type CellResult } from './cell';

function main(key: string): CellResult {
  const cell = allCells().find((candidate) => keyOf(candidate) === key);
  if (cell === undefined) throw new Error(`unknown cell ${key}`);
  const { figure, setting, nodes, seed } = cell;
  const startMs = performance.now();
  const measurements = cell.run();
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

process.stdout.write(
  JSON.stringify(main(process.argv[2] ?? ''), (_key, value: unknown) =>
    typeof value === 'number' && !Number.isFinite(value) ? String(value) : value,
  ),
);
