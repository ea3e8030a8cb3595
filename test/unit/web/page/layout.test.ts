// Where machines and bricks stand.
import { grid, neededHeight, seats, stack } from '../../../../web/page/stage/layout';

const machines = (count: number, cpus = 8): { id: number; cpus: number }[] =>
  Array.from({ length: count }, (_, index) => ({ id: index + 1, cpus }));

test.each([
  [3, 900, 620, 'l'],
  [20, 900, 620, 'm'],
  [60, 900, 620, 's'],
  [200, 900, 620, 'xs'],
  [3, 2100, 1200, 'xl'],
])('%i machines in %i x %i pixels are of size %s and fit', (count, width, height, size) => {
  const gridLayout = grid(count, width, height);
  expect(gridLayout.size).toBe(size);
  expect(gridLayout.columns * gridLayout.rows).toBeGreaterThanOrEqual(count);
  expect(gridLayout.columns * (gridLayout.w + gridLayout.gap) - gridLayout.gap).toBeLessThanOrEqual(width);
  expect(gridLayout.height).toBe(height);
});

test('more machines than there is room for are taller than the window', () => {
  expect(grid(63, 100, 200, true).height).toBeGreaterThan(200);
});

test('a CPU is of the same size for everybody, and one overloaded node leaves it legible', () => {
  const gridLayout = grid(3, 900, 620);
  const idleSlots = seats(gridLayout, machines(3), new Map());
  const overloadedSlots = seats(gridLayout, machines(3), new Map([[1, 100]]));
  expect(idleSlots.columns * idleSlots.w).toBeCloseTo(gridLayout.w + idleSlots.gap);
  expect(overloadedSlots.h).toBeGreaterThanOrEqual(18);
});

test('bricks fill seats from the floor, large ones first, and stay in order', () => {
  expect(stack([0.25, 1, 1, 0.5], 2)).toEqual([
    { row: 1, from: 2, units: 1, rowSpan: 1 },
    { row: 0, from: 0, units: 4, rowSpan: 1 },
    { row: 0, from: 4, units: 4, rowSpan: 1 },
    { row: 1, from: 0, units: 2, rowSpan: 1 },
  ]);
});

test('what wants more than a row takes several, and what wants next to nothing is seen', () => {
  expect(stack([3, 0.06], 2)).toEqual([
    { row: 0, from: 0, units: 8, rowSpan: 2 },
    { row: 2, from: 0, units: 1, rowSpan: 1 },
  ]);
});

test('a single row of machines is as high as the fullest needs', () => {
  const gridLayout = grid(3, 900, 620);
  const slots = seats(gridLayout, machines(3), new Map());
  const height = (load: number): number =>
    neededHeight(gridLayout.size, slots, machines(3), new Map([[1, load]]));
  expect(height(20)).toBeGreaterThan(height(8));
});
