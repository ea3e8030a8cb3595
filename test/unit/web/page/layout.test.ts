// Tests the layout of krgview's page. Each node is drawn as a machine with one seat (a slot) per CPU, and
// each process as a brick that occupies seats in proportion to its CPU demand.
import { grid, neededHeight, seats, stack } from '../../../../web/page/stage/layout';

const machines = (count: number, cpus = 8): { id: number; cpus: number }[] =>
  Array.from({ length: count }, (_, index) => ({ id: index + 1, cpus }));

test.each([
  [3, 900, 620, 'l'],
  [20, 900, 620, 'm'],
  [60, 900, 620, 's'],
  [200, 900, 620, 'xs'],
  [3, 2100, 1200, 'xl'],
])('fits %i machines into %i x %i pixels at size %s', (count, width, height, size) => {
  const gridLayout = grid(count, width, height);
  expect(gridLayout.size).toBe(size);
  expect(gridLayout.columns * gridLayout.rows).toBeGreaterThanOrEqual(count);
  expect(gridLayout.columns * (gridLayout.w + gridLayout.gap) - gridLayout.gap).toBeLessThanOrEqual(width);
  expect(gridLayout.height).toBe(height);
});

test('grows taller than the window when the machines do not fit', () => {
  expect(grid(63, 100, 200, true).height).toBeGreaterThan(200);
});

test("fills the machine's width with seats, and keeps seats legible when one node is overloaded", () => {
  const gridLayout = grid(3, 900, 620);
  const idleSlots = seats(gridLayout, machines(3), new Map());
  const overloadedSlots = seats(gridLayout, machines(3), new Map([[1, 100]]));
  expect(idleSlots.columns * idleSlots.w).toBeCloseTo(gridLayout.w + idleSlots.gap);
  expect(overloadedSlots.h).toBeGreaterThanOrEqual(18);
});

test('stacks bricks from the bottom, largest first, and returns them in input order', () => {
  expect(stack([0.25, 1, 1, 0.5], 2)).toEqual([
    { row: 1, from: 2, units: 1, rowSpan: 1 },
    { row: 0, from: 0, units: 4, rowSpan: 1 },
    { row: 0, from: 4, units: 4, rowSpan: 1 },
    { row: 1, from: 0, units: 2, rowSpan: 1 },
  ]);
});

test('spans several rows for a large demand, and keeps a tiny demand visible', () => {
  expect(stack([3, 0.06], 2)).toEqual([
    { row: 0, from: 0, units: 8, rowSpan: 2 },
    { row: 2, from: 0, units: 1, rowSpan: 1 },
  ]);
});

test('makes a single row of machines as tall as the most loaded machine needs', () => {
  const gridLayout = grid(3, 900, 620);
  const slots = seats(gridLayout, machines(3), new Map());
  const height = (load: number): number =>
    neededHeight(gridLayout.size, slots, machines(3), new Map([[1, load]]));
  expect(height(20)).toBeGreaterThan(height(8));
});
