// Checks that the workload generators are deterministic and have the documented statistical properties.
// HBD is the process lifetime distribution of Harchol-Balter and Downey, and BORG_ALPHA is the Pareto
// exponent of the job sizes in Google's Borg cluster (see lifetimes.ts).
import { mulberry32 } from '../../helpers/random';
import { churn, forkTrees, nodesFor, unequalNodes, WORKLOADS } from './catalog';
import { BORG_ALPHA, HBD, logUniform, pareto, shareOfLongest, type Lifetimes } from './lifetimes';
import { nodeShapes, totalSpeed, type Arrival } from './workload';

const arrivalsOf = (name: string, nodes: number, seed = 1, options = {}): Arrival[] => [
  ...(WORKLOADS[name]?.(options)(nodesFor(name, nodes), mulberry32(seed)) ?? []),
];

const meanOf = (lifetimes: Lifetimes, count: number): number => {
  const rng = mulberry32(5);
  let sum = 0;
  for (let drawn = 0; drawn < count; drawn++) sum += lifetimes.draw(rng);
  return sum / count;
};

test.each(Object.keys(WORKLOADS))(
  '%s generates valid arrivals in time order, and the same arrivals for the same seed',
  (name) => {
    const sample = arrivalsOf(name, 30);
    expect(sample.length).toBeGreaterThan(20);
    expect(sample.every(({ atMs }, index) => atMs >= (sample[index - 1]?.atMs ?? 0))).toBe(true);
    expect(
      sample.every(
        ({ node, cpuSeconds, rssBytes }) => node >= 1 && node <= 30 && cpuSeconds > 0 && rssBytes > 0,
      ),
    ).toBe(true);
    expect(arrivalsOf(name, 30)).toEqual(sample);
    if (name !== 'awk') expect(arrivalsOf(name, 30, 2)).not.toEqual(sample);
  },
);

test.each(['hbd', 'interactive', 'hot-spots', 'unequal', 'memory-hogs', 'fork-trees'])(
  '%s offers the requested load, to within ten percent',
  (name) => {
    const nodes = nodesFor(name, 300);
    const work = arrivalsOf(name, 300, 3, { rho: 0.5, seconds: 1200 }).reduce(
      (sum, { cpuSeconds }) => sum + cpuSeconds,
      0,
    );
    expect(Math.abs(work / (totalSpeed(nodes) * 1200) / 0.5 - 1)).toBeLessThan(0.1);
  },
);

test('samples of the lifetime distributions have the analytical means', () => {
  expect(HBD.mean).toBeCloseTo(5.723, 2);
  for (const lifetimes of [HBD, pareto(BORG_ALPHA, 1, 3600), pareto(1.5, 2, 1000), logUniform(0.2, 20)]) {
    expect(Math.abs(meanOf(lifetimes, 400_000) / lifetimes.mean - 1)).toBeLessThan(0.03);
  }
});

test('half of the processes that reach 1 s reach 2 s, and half of those reach 4 s', () => {
  const rng = mulberry32(9);
  const lifetimesSeconds = Array.from({ length: 40_000 }, () => HBD.draw(rng));
  const countOlderThan = (seconds: number): number =>
    lifetimesSeconds.filter((lifetime) => lifetime > seconds).length;
  expect(countOlderThan(2) / countOlderThan(1)).toBeCloseTo(0.5, 1);
  expect(countOlderThan(4) / countOlderThan(2)).toBeCloseTo(0.5, 1);
});

test("the longest hundredth of processes does 99 percent of the work with Borg's tail, and half when truncated at an hour", () => {
  expect(shareOfLongest(0.01, BORG_ALPHA, 1, 2.2e9)).toBeCloseTo(0.99, 2);
  const rng = mulberry32(6);
  const lifetimesSeconds = Array.from({ length: 100_000 }, () => pareto(BORG_ALPHA, 1, 3600).draw(rng)).sort(
    (left, right) => right - left,
  );
  const sum = (sample: readonly number[]): number => sample.reduce((total, lifetime) => total + lifetime, 0);
  expect(sum(lifetimesSeconds.slice(0, 1_000)) / sum(lifetimesSeconds)).toBeCloseTo(0.49, 1);
  expect(shareOfLongest(0.01, BORG_ALPHA, 1, 3600)).toBeCloseTo(0.49, 2);
});

test('concentrates hot-spots on the first nodes, awk on one node, and flash-crowd on a tenth of the nodes', () => {
  const hot = arrivalsOf('hot-spots', 100, 1, { seconds: 2000 });
  const countOn = (node: number): number => hot.filter((arrival) => arrival.node === node).length;
  expect(countOn(1) / countOn(10)).toBeGreaterThan(4);
  expect(new Set(arrivalsOf('awk', 100).map(({ node }) => node))).toEqual(new Set([1]));
  expect(arrivalsOf('awk', 100)).toHaveLength(400);
  expect(Math.max(...arrivalsOf('flash-crowd', 100).map(({ node }) => node))).toBe(10);
});

test('starts the children of a build within seconds of each other', () => {
  const sample = [...forkTrees({ rho: 0.1, seconds: 3000 })(nodeShapes(2), mulberry32(4))];
  const intervals = sample.slice(1).map(({ atMs }, index) => atMs - (sample[index]?.atMs ?? 0));
  expect(intervals.filter((ms) => ms < 2_000).length).toBeGreaterThan(intervals.length / 2);
});

test('churn fails one node in a hundred per minute, and unequal nodes have speeds 1, 2 and 4', () => {
  expect(churn(nodeShapes(1000), mulberry32(1), 600).length).toBeGreaterThan(70);
  expect(churn(nodeShapes(1000), mulberry32(1), 600).length).toBeLessThan(130);
  expect(
    unequalNodes(3)
      .map(({ speed }) => speed)
      .sort(),
  ).toEqual([1, 2, 4]);
});
