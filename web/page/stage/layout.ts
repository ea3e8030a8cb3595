// Computes the layout of krgview's stage, in pixels. Each node is drawn as a machine: a nameplate at the
// bottom, and above the nameplate one seat (a slot) per CPU. Each active process is a brick that occupies
// seats in proportion to its CPU demand.
//
// The functions are pure. They never read the DOM, so they cannot force the browser into an extra reflow.
import type { NodeRow } from '../../wire';

/** The size class of a machine, from smallest to largest, which determines how much detail is shown. */
export type Size = 'xs' | 's' | 'm' | 'l' | 'xl';

export interface Grid {
  readonly columns: number;
  readonly rows: number;
  readonly gap: number;
  /** `w` and `h` are the size of one machine. */
  readonly w: number;
  readonly h: number;
  readonly left: number;
  readonly top: number;
  readonly size: Size;
  /** The height of the whole grid. Exceeds the available height if even the smallest machines do not fit. */
  readonly height: number;
}

/** The geometry of a seat, which represents one CPU and has the same size on every node. */
export interface Seat {
  readonly columns: number;
  readonly w: number;
  readonly h: number;
  readonly gap: number;
  /** The extra gap below the bricks that exceed the node's capacity, which shows where the seats end. */
  readonly over: number;
  /** True if bricks would be too small to tell apart, and are merged into one block per color. */
  readonly isMerged: boolean;
}

/**
 * The position of a brick within a machine. `from` (the left edge) and `units` (the width) are in quarters of
 * a seat. Row 0 is the bottom row.
 */
export interface BrickPosition {
  readonly row: number;
  readonly from: number;
  readonly units: number;
  readonly rowSpan: number;
}

type Loads = ReadonlyMap<number, number>;
type Machine = Pick<NodeRow, 'id' | 'cpus'>;

// More rows than any screen shows. A process can have any number of threads.
const MAX_STACK_ROWS = 1024;

// Brick widths are rounded to quarters of a seat, so that small fluctuations in demand do not move the
// bricks.
const QUARTER = 4;
const PLATE: Readonly<Record<Size, number>> = { xl: 84, l: 62, m: 30, s: 17, xs: 5 };
const TALLEST: Readonly<Record<Size, number>> = { xl: 84, l: 50, m: 30, s: 24, xs: 20 };
const OVER: Readonly<Record<Size, number>> = { xl: 9, l: 7, m: 4, s: 4, xs: 2 };

/** Arranges `count` machines in the given area, preferring large machines up to a maximum size. */
export function grid(count: number, width: number, height: number, isTouch = false): Grid {
  const gap = gapOf(count);
  const cells = (columns: number): Pick<Grid, 'columns' | 'rows' | 'w' | 'h'> => {
    const rows = Math.ceil(count / columns);
    return {
      ...{ columns, rows },
      w: (width - gap * (columns - 1)) / columns,
      h: (height - gap * (rows - 1)) / rows,
    };
  };
  let best = cells(1);
  const score = ({ w, h }: { w: number; h: number }): number => Math.min(w, h * 1.3);
  if (count <= 4 && width / count >= 200) best = cells(count);
  else
    for (let columns = 2; columns <= count; columns += 1)
      if (score(cells(columns)) > score(best)) best = cells(columns);
  const minSize = isTouch ? 40 : 30;
  if (best.w < minSize || best.h < minSize) {
    const narrow = cells(Math.max(1, Math.floor((width + gap) / (minSize + gap))));
    best = { ...narrow, h: Math.max(narrow.h, minSize * 1.2) };
  }
  const w = Math.min(best.w, Math.max(440, width * 0.31));
  const h = Math.min(best.h, Math.max(520, height * 0.6));
  const usedWidth = best.columns * w + (best.columns - 1) * gap;
  const usedHeight = best.rows * h + (best.rows - 1) * gap;
  return {
    ...{ columns: best.columns, rows: best.rows, gap, w: Math.floor(w), h: Math.floor(h) },
    left: Math.max(0, (width - usedWidth) / 2),
    top: Math.max(0, (height - usedHeight) / 2),
    size: sizeOf(w, h),
    height: Math.max(height, usedHeight),
  };
}

function gapOf(count: number): number {
  if (count > 80) return 6;
  if (count > 24) return 10;
  return count > 8 ? 16 : 24;
}

function sizeOf(w: number, h: number): Size {
  if (w >= 460 && h >= 460) return 'xl';
  if (w >= 190 && h >= 190) return 'l';
  if (w >= 104 && h >= 84) return 'm';
  return w >= 52 && h >= 44 ? 's' : 'xs';
}

/**
 * Chooses the seat size and the number of seats per row that are most legible, given the node with the most
 * CPUs or the highest load.
 */
export function seats(
  { w, h, size }: Pick<Grid, 'w' | 'h' | 'size'>,
  nodes: readonly Machine[],
  loads: Loads,
): Seat {
  const availableHeight = h - PLATE[size] - 2;
  const cpus = Math.max(1, ...nodes.map((node) => node.cpus));
  const maxLoad = Math.max(cpus, ...nodes.map(({ id }) => loads.get(id) ?? 0));
  let best = { columns: 1, h: 0, score: -Infinity };
  for (let columns = 1; columns <= cpus; columns += 1) {
    const seatH = Math.min(
      TALLEST[size],
      availableHeight / rowsFor(columns, { cpus, maxLoad, availableHeight, size }),
    );
    // Prefer column counts that divide the CPU counts evenly, to avoid a partial top row of seats.
    const even = nodes.filter((node) => node.cpus % columns === 0).length / nodes.length;
    const score = (1 + 0.3 * even) * legibility(w / columns, seatH, size);
    if (score > best.score * 1.02) best = { columns, h: Math.max(2, Math.floor(seatH)), score };
  }
  const gap = best.h >= 12 ? 2 : best.h >= 5 ? 1 : 0;
  const seatW = (w + gap) / best.columns; // the last seat of a row ends at the machine's right edge
  return {
    ...{ columns: best.columns, w: seatW, h: best.h, gap, over: OVER[size] },
    isMerged: seatW / QUARTER < 1.4 || best.h < 4,
  };
}

// Returns the number of rows to reserve in each machine. One overloaded node must not shrink all other nodes
// too much: overload may raise the number of rows to 1.7 times the rows of seats (1.35 times in small
// machines), and further only while each row stays 18 pixels high.
function rowsFor(
  columns: number,
  {
    cpus,
    maxLoad,
    availableHeight,
    size,
  }: { cpus: number; maxLoad: number; availableHeight: number; size: Size },
): number {
  const isSmall = size === 's' || size === 'xs';
  const seated = Math.ceil(cpus / columns);
  const full = Math.min(
    Math.ceil(maxLoad / columns) + 0.4,
    Math.max((isSmall ? 1.35 : 1.7) * seated, availableHeight / 18),
  );
  return Math.max(seated + (size === 'xs' ? 0.3 : 0.6), full);
}

function legibility(seatW: number, seatH: number, size: Size): number {
  const hasText = seatW >= 64 && seatH >= 14;
  if (!hasText) return Math.min(seatW / 2.2, seatH);
  return 100 - Math.abs(seatW - (size === 'xl' ? 230 : 140)) / 6 + Math.min(seatH, 34);
}

/**
 * Stacks the bricks of one node from the bottom up, each in the lowest row with enough space. Large bricks
 * are placed first; otherwise a small brick could push a large brick upward and leave free seats underneath.
 *
 * @param demands the CPU demand of each process, in order of arrival on the node
 * @returns the positions, in the order of `demands`
 */
export function stack(demands: readonly number[], columns: number): BrickPosition[] {
  const width = columns * QUARTER;
  const rows: number[] = [];
  const positions: BrickPosition[] = [];
  const sizes = demands.map((demand, index) => ({ index, units: Math.max(1, Math.round(demand * QUARTER)) }));
  for (const { index, units: all } of sizes.sort((a, b) => b.units - a.units || a.index - b.index)) {
    const units = Math.min(all, width);
    const rowSpan = Math.min(Math.ceil(all / width), MAX_STACK_ROWS);
    let row = rowSpan > 1 ? -1 : rows.findIndex((used) => used + units <= width);
    if (row < 0 && rows.length >= MAX_STACK_ROWS) {
      positions[index] = { row: rows.length, from: 0, units, rowSpan };
      continue;
    }
    if (row < 0) {
      row = rows.length;
      rows.push(...Array.from({ length: rowSpan }, () => 0));
    }
    positions[index] = { row, from: rows[row] ?? 0, units, rowSpan };
    for (let level = row; level < row + rowSpan; level += 1) rows[level] = (rows[level] ?? 0) + units;
  }
  return positions;
}

/**
 * Returns the height that the machines need if they all fit in one grid row: the nameplate, the seats, the
 * bricks above the seats, and a margin.
 */
export function neededHeight(size: Size, seat: Seat, nodes: readonly Machine[], loads: Loads): number {
  const rows = nodes.map(({ id, cpus }) =>
    Math.max(Math.ceil(cpus / seat.columns) + 1.5, Math.ceil((loads.get(id) ?? 0) / seat.columns) + 1),
  );
  return PLATE[size] + Math.ceil(Math.max(...rows) * seat.h);
}

/** Returns the height of the nameplate at the bottom of a machine. */
export function plateHeight(size: Size): number {
  return PLATE[size];
}

/** The width of a quarter of a seat. */
export function unitWidth(seat: Seat): number {
  return seat.w / QUARTER;
}
