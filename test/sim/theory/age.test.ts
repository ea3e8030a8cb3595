// sim:age: the product's board gives the ages that the closed forms of its inventors say, to a tenth.
import { mulberry32 } from '../../helpers/random';
import { GossipRounds } from './gossip-rounds';
import {
  meanInWindow,
  meanAgeOfTable,
  oldestInWindow,
  oldestAgeOfTable,
  youngerInTable,
} from './closed-forms';

const mean = (values: readonly number[]): number =>
  values.reduce((sum, value) => sum + value, 0) / values.length;

interface Ages {
  readonly mean: number;
  readonly oldest: number;
  readonly youngerThan: (age: number) => number;
}

// Boards of several moments, after as many rounds as it takes to forget that they began empty.
function measureAges(nodes: number, window: number, seed: number): Ages {
  const rounds = new GossipRounds({ nodes, window, boardSize: nodes, pushPull: false }, mulberry32(seed));
  const warmUpRounds = Math.ceil(1.5 * oldestAgeOfTable(nodes, window));
  for (let round = 0; round < warmUpRounds; round++) rounds.run();
  const tables: number[][] = [];
  for (let snapshot = 0; snapshot < 6; snapshot++) {
    for (let round = 0; round < warmUpRounds / 4; round++) rounds.run();
    for (let node = 0; node < nodes; node++) tables.push(rounds.ages(node));
  }
  return {
    mean: mean(tables.flat()),
    oldest: mean(tables.map((ages) => ages.at(-1) ?? NaN)),
    // its own entry is there too, of age 0
    youngerThan: (age) => mean(tables.map((ages) => 1 + ages.filter((entryAge) => entryAge < age).length)),
  };
}

test('the closed forms give the values that were computed from them before', () => {
  expect([meanAgeOfTable(256, 8), oldestAgeOfTable(256, 8)].map(Math.round)).toEqual([34, 195]);
  expect(meanAgeOfTable(1000, 32)).toBeCloseTo(34, 0);
  expect(meanAgeOfTable(2048, 128)).toBeCloseTo(20.4, 1);
  expect(oldestInWindow(100, 8)).toBeLessThan(oldestInWindow(100, 16));
  expect(meanInWindow(100, 8)).toBeLessThan(oldestInWindow(100, 8));
});

test.each([
  [100, 8],
  [120, 12],
])('%i nodes, windows of %i: mean, oldest and distribution of ages', (nodes, window) => {
  const ages = measureAges(nodes, window, nodes + window);
  expect(Math.abs(ages.mean / meanAgeOfTable(nodes, window) - 1)).toBeLessThan(0.1);
  expect(Math.abs(ages.oldest / oldestAgeOfTable(nodes, window) - 1)).toBeLessThan(0.1);
  for (const age of [0.2, 0.5, 1, 1.5, 2, 3].map((factor) => factor * meanAgeOfTable(nodes, window))) {
    expect(Math.abs(ages.youngerThan(age) / youngerInTable(nodes, window, age) - 1)).toBeLessThan(0.1);
  }
});

// The form for the oldest leaves out the age within the window, which is not small any more here: 11 % too
// low.
test('100 nodes, windows of 32: the mean', () => {
  expect(Math.abs(measureAges(100, 32, 3).mean / meanAgeOfTable(100, 32) - 1)).toBeLessThan(0.1);
});
