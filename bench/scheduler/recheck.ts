// Whether results of other code hold for the present one: the quickest cells are run again, and must find the
// same.
import { keyOf, type Cell, type CellResult } from './cell';
import { runInSubprocess } from './run-cells';
import { jsonReplacer } from './store';

/** Figures of the machine, not of the simulation. */
const MACHINE_DEPENDENT_METRICS = new Set(['wall', 'cpu', 'wallPerVirtual', 'heapPerNodeKb']);

/**
 * Runs the quickest stored cell of each setting and of each size up to `mostNodes` again; returns the keys of
 * those that find something else now.
 */
export async function findChangedCells(
  cells: readonly Cell[],
  storedResults: readonly CellResult[],
  maxNodes: number,
  log: (line: string) => void,
): Promise<string[]> {
  const changed: string[] = [];
  for (const previous of fastestPerGroup(
    storedResults.filter(({ nodes, failed }) => nodes <= maxNodes && failed === undefined),
  )) {
    const cell = cells.find((item) => keyOf(item) === previous.key);
    const isSame = cell !== undefined && fingerprint(await runInSubprocess(cell)) === fingerprint(previous);
    log(`${previous.key} ${isSame ? 'is unchanged' : 'has changed'}`);
    if (!isSame) changed.push(previous.key);
  }
  return changed;
}

function fastestPerGroup(results: readonly CellResult[]): CellResult[] {
  const best = new Map<string, CellResult>();
  for (const item of results) {
    for (const group of [`${item.figure}/${item.setting}`, `${item.figure} of ${item.nodes}`]) {
      if (item.wallSeconds < (best.get(group)?.wallSeconds ?? Infinity)) best.set(group, item);
    }
  }
  return [...new Set(best.values())];
}

/** All that a run found and the next one must find as well, as text. */
export function fingerprint({
  figures,
  samples,
  failed,
}: Pick<CellResult, 'figures' | 'samples' | 'failed'>): string {
  const deterministic = Object.entries(figures)
    .filter(([name]) => !MACHINE_DEPENDENT_METRICS.has(name))
    .sort(([left], [right]) => (left < right ? -1 : 1));
  return JSON.stringify([deterministic, samples, failed], jsonReplacer);
}
