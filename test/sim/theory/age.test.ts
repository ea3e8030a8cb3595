// Checks that the ages of load reports in the production load table match, to within 10%, the closed forms
// published by the inventors of the gossip algorithm (closed-forms.ts). The window is the number of freshest
// table entries that a node sends in each gossip round.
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

// Samples all load tables at several times, after enough warm-up rounds that the initially empty tables no
// longer affect the ages.
function measureAges(nodes: number, window: number, seed: number): Ages {
  const rounds = new GossipRounds({ nodes, window, tableSize: nodes, pushPull: false }, mulberry32(seed));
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
    // Add 1 for the node's own entry, which has age 0.
    youngerThan: (age) => mean(tables.map((ages) => 1 + ages.filter((entryAge) => entryAge < age).length)),
  };
}

test('the closed forms reproduce previously computed reference values', () => {
  expect([meanAgeOfTable(256, 8), oldestAgeOfTable(256, 8)].map(Math.round)).toEqual([34, 195]);
  expect(meanAgeOfTable(1000, 32)).toBeCloseTo(34, 0);
  expect(meanAgeOfTable(2048, 128)).toBeCloseTo(20.4, 1);
  expect(oldestInWindow(100, 8)).toBeLessThan(oldestInWindow(100, 16));
  expect(meanInWindow(100, 8)).toBeLessThan(oldestInWindow(100, 8));
});

test.each([
  [100, 8],
  [120, 12],
])(
  'matches the predicted mean, maximum and distribution of ages with %i nodes and a window of %i',
  (nodes, window) => {
    const ages = measureAges(nodes, window, nodes + window);
    expect(Math.abs(ages.mean / meanAgeOfTable(nodes, window) - 1)).toBeLessThan(0.1);
    expect(Math.abs(ages.oldest / oldestAgeOfTable(nodes, window) - 1)).toBeLessThan(0.1);
    for (const age of [0.2, 0.5, 1, 1.5, 2, 3].map((factor) => factor * meanAgeOfTable(nodes, window))) {
      expect(Math.abs(ages.youngerThan(age) / youngerInTable(nodes, window, age) - 1)).toBeLessThan(0.1);
    }
  },
);

// Only the mean is checked here. The formula for the oldest entry ignores the age that entries have within
// the window. With a window this large, the formula is 11% too low.
test('matches the predicted mean age with 100 nodes and a window of 32', () => {
  expect(Math.abs(measureAges(100, 32, 3).mean / meanAgeOfTable(100, 32) - 1)).toBeLessThan(0.1);
});
