// Checks that one update reaches all nodes in the number of gossip rounds that theory and earlier
// measurements predict. Uses the production load table code.
import { mulberry32 } from '../../helpers/random';
import { roundsToDisseminate } from './dissemination';

const rounds = (
  nodes: number,
  seeds: number,
  options: Parameters<typeof roundsToDisseminate>[2],
): { mean: number; max: number } => {
  const results = Array.from({ length: seeds }, (_, seed) =>
    roundsToDisseminate(nodes, mulberry32(seed + 1), options),
  );
  return { mean: results.reduce((sum, value) => sum + value, 0) / seeds, max: Math.max(...results) };
};

// The expected values are means from earlier measurements. The results must be within about one round of
// these values.
test.each([
  [3, 40, 1.6],
  [100, 40, 6.7],
  [1000, 20, 9.2],
  [10_000, 3, 11.6],
])(
  'push-pull gossip reaches %i nodes, averaged over %i runs, in about %f rounds',
  (nodes, seeds, expected) => {
    expect(Math.abs(rounds(nodes, seeds, { pushPull: true }).mean - expected)).toBeLessThan(1);
  },
);

test.each([
  [100, 7.0],
  [1000, 9.7],
])('push-pull gossip reaches %i nodes with 5 %% message loss in about %f rounds', (nodes, expected) => {
  expect(Math.abs(rounds(nodes, 20, { pushPull: true, loss: 0.05 }).mean - expected)).toBeLessThan(1);
});

test.each([
  [100, 12.3],
  [1000, 18.3],
])('push-only gossip reaches %i nodes in about %f rounds', (nodes, expected) => {
  expect(Math.abs(rounds(nodes, 20, { pushPull: false }).mean - expected)).toBeLessThan(1.2);
});

test('push-only gossip takes log2 N + ln N rounds (Pittel), and push-pull takes log3 N plus a few', () => {
  const { mean: pushOnly } = rounds(1000, 20, { pushPull: false });
  const { mean: pushAndPull } = rounds(1000, 20, { pushPull: true });
  expect(Math.abs(pushOnly - (Math.log2(1000) + Math.log(1000)))).toBeLessThan(1.5);
  expect(pushAndPull - Math.log(1000) / Math.log(3)).toBeGreaterThan(0);
  expect(pushAndPull - Math.log(1000) / Math.log(3)).toBeLessThan(5);
});
