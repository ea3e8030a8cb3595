// Types and lookup functions for the cells of the scheduler benchmark (`npm run bench:scheduler`). A cell is
// one simulation run, identified by its experiment, setting, cluster size and random seed.

/**
 * The output of a run: named metrics (`figures`), and raw samples for percentiles that are computed across
 * all runs.
 */
export interface Measurements {
  readonly figures: Readonly<Record<string, number>>;
  readonly samples?: Readonly<Record<string, readonly number[]>>;
}

export interface Cell {
  /** The name of the experiment that the cell belongs to. */
  readonly figure: string;
  /**
   * The variant under comparison, such as a policy, a load or a loss rate. Cells that differ only in their
   * seed have the same setting.
   */
  readonly setting: string;
  readonly nodes: number;
  readonly seed: number;
  /** The estimated run time on an idle machine. Cheap cells run first. */
  readonly costSeconds: number;
  readonly run: () => Promise<Measurements> | Measurements;
}

/** The stored result of a cell. */
export interface CellResult extends Measurements {
  readonly key: string;
  readonly figure: string;
  readonly setting: string;
  readonly nodes: number;
  readonly seed: number;
  readonly wallSeconds: number;
  /** The peak RSS of the process that ran the cell. */
  readonly rssMb: number;
  /**
   * Set if the run failed and has no metrics, for example because an invariant check failed. Includes the
   * command line that reproduces the failure.
   */
  readonly failed?: string;
}

/**
 * Returns the cell's unique key. An interrupted benchmark uses the keys to skip the cells that already have
 * results.
 */
export function keyOf({
  figure,
  setting,
  nodes,
  seed,
}: Pick<Cell, 'figure' | 'setting' | 'nodes' | 'seed'>): string {
  return `${figure}/${setting}/${nodes}/${seed}`;
}

/** Returns the successful results for one experiment, setting and cluster size, sorted by seed. */
export function selectResults(
  results: readonly CellResult[],
  figure: string,
  setting: string,
  nodes: number,
): CellResult[] {
  return results
    .filter(
      (result) =>
        result.figure === figure &&
        result.setting === setting &&
        result.nodes === nodes &&
        result.failed === undefined,
    )
    .sort((left, right) => left.seed - right.seed);
}

/** Returns the metric `name` from each result, or NaN where a result lacks the metric. */
export function metricColumn(results: readonly CellResult[], name: string): number[] {
  return results.map(({ figures }) => figures[name] ?? NaN);
}
