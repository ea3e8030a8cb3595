// Checks whether simulation results stored by an older version of the code are still valid. The fastest cells
// (simulation runs) are run again and must produce identical results.
import { keyOf, type Cell, type CellResult } from './cell';
import { runInSubprocess } from './run-cells';
import { jsonReplacer } from './store';

/** Metrics that describe the machine running the simulator, and therefore differ between identical runs. */
const MACHINE_DEPENDENT_METRICS = new Set(['wall', 'cpu', 'wallPerVirtual', 'heapPerNodeKb']);

/**
 * Reruns the fastest stored cell of each setting and of each cluster size up to `maxNodes`. Returns the keys
 * of the cells whose results have changed.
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

/** Serializes the deterministic part of a result, for comparison with a rerun. */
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
