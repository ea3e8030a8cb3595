// A cell: one simulation of one figure, at one size, with one seed. Types and the names of cells.

/** What a run found: figures by name, and raw samples where percentiles over all runs are wanted. */
export interface Measurements {
  readonly figures: Readonly<Record<string, number>>;
  readonly samples?: Readonly<Record<string, readonly number[]>>;
}

export interface Cell {
  /** The figure it belongs to. */
  readonly figure: string;
  /** What is compared: a policy, a load, a loss rate. Cells that differ only in their seed have the same. */
  readonly setting: string;
  readonly nodes: number;
  readonly seed: number;
  /** About how long it takes, in seconds on an idle machine: the cheap ones go first. */
  readonly costSeconds: number;
  readonly run: () => Measurements;
}

/** A stored result of a cell. */
export interface CellResult extends Measurements {
  readonly key: string;
  readonly figure: string;
  readonly setting: string;
  readonly nodes: number;
  readonly seed: number;
  readonly wallSeconds: number;
  /** Most memory its process had, in MB. */
  readonly rssMb: number;
  /** Why there are no figures: a checker found something wrong, with the line that replays it. */
  readonly failed?: string;
}

/** Unique among all cells; what a run of hours is continued by. */
export function keyOf({
  figure,
  setting,
  nodes,
  seed,
}: Pick<Cell, 'figure' | 'setting' | 'nodes' | 'seed'>): string {
  return `${figure}/${setting}/${nodes}/${seed}`;
}

/** The results of one figure and setting at one size, by seed. */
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

/** One figure of several runs, in the order of their seeds. */
export function metricColumn(results: readonly CellResult[], name: string): number[] {
  return results.map(({ figures }) => figures[name] ?? NaN);
}
