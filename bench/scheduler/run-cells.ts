// Runs the cells (simulation runs) of the scheduler benchmark until all are done or the time budget is spent.
// Each cell runs in a separate process, and several cells can run concurrently.
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { keyOf, type Cell, type CellResult } from './cell';
import { jsonReviver, type ResultStore } from './store';

export interface Budget {
  readonly seconds: number;
  /** The number of concurrent cells. More than one per CPU gains nothing. */
  readonly workers: number;
}

export interface Outcome {
  readonly ran: number;
  readonly failed: readonly CellResult[];
  /** The number of cells that did not fit in the time budget. */
  readonly remaining: number;
}

/**
 * Runs the cells that have no stored result, and adds the results to `store`. A cell is skipped if another
 * seed of the same setting and cluster size took longer than the remaining time. A cell that has started
 * always runs to completion.
 */
export async function runCells(
  cells: readonly Cell[],
  store: ResultStore,
  { seconds, workers }: Budget,
  log: (line: string) => void,
): Promise<Outcome> {
  const endMs = performance.now() + 1000 * seconds;
  const waiting = cells.filter((cell) => !store.has(cell));
  const failed: CellResult[] = [];
  const wallSecondsByGroup = new Map(store.all().map((stored) => [groupKey(stored), stored.wallSeconds]));
  let ran = 0;
  const work = async (): Promise<void> => {
    for (;;) {
      const index = waiting.findIndex(
        (cell) => performance.now() + 1000 * (wallSecondsByGroup.get(groupKey(cell)) ?? 0) < endMs,
      );
      const [cell] = index === -1 ? [] : waiting.splice(index, 1);
      if (cell === undefined) return;
      const result = await runInSubprocess(cell);
      wallSecondsByGroup.set(groupKey(cell), result.wallSeconds);
      store.add(result);
      ran += 1;
      if (result.failed !== undefined) failed.push(result);
      log(`${result.key} ${result.failed ?? `${result.wallSeconds.toFixed(1)} s`} (${waiting.length} to go)`);
    }
  };
  await Promise.all(Array.from({ length: workers }, work));
  return { ran, failed, remaining: waiting.length };
}

function groupKey({ figure, setting, nodes }: Pick<Cell, 'figure' | 'setting' | 'nodes'>): string {
  return keyOf({ figure, setting, nodes, seed: 0 });
}

const HEAP_MB = 6_144;
// a large V8 young generation, because most simulated messages are short-lived (see scripts/sim)
const SEMI_SPACE_MB = 64;

/**
 * Runs a cell in a child process. If the child fails, the result has no metrics and `failed` gives the
 * reason.
 */
export async function runInSubprocess(cell: Cell): Promise<CellResult> {
  const { figure, setting, nodes, seed } = cell;
  const key = keyOf(cell);
  const startMs = performance.now();
  const child = spawn(
    process.execPath,
    [
      `--max-old-space-size=${HEAP_MB}`,
      `--max-semi-space-size=${SEMI_SPACE_MB}`,
      join(__dirname, 'one-cell.js'),
      key,
    ],
    { stdio: ['ignore', 'pipe', 'pipe'] },
  );
  const [out, err]: [string[], string[]] = [[], []];
  child.stdout.on('data', (data: Buffer) => out.push(data.toString()));
  child.stderr.on('data', (data: Buffer) => err.push(data.toString()));
  const code = await new Promise<number | null>((resolve) => child.once('close', resolve));
  if (code === 0) return JSON.parse(out.join(''), jsonReviver) as CellResult;
  const reason = err
    .join('')
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => /Error|replay|seed/i.test(line))
    .slice(0, 4)
    .join(' ')
    .slice(0, 500);
  return {
    key,
    figure,
    setting,
    nodes,
    seed,
    figures: {},
    wallSeconds: (performance.now() - startMs) / 1000,
    rssMb: NaN,
    failed: reason || `the subprocess exited with ${code ?? 'a signal'}`,
  };
}
