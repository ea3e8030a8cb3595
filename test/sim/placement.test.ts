// Programs that are born where there is room: they run there, end, and the pile-up never happens.
import { simulate } from './engine/simulate';
import { awk } from './workloads/catalog';
import { placed } from './workloads/workload';

test('twelve loops through krgrun on one of three nodes are spread as they are born, and all end', () => {
  const { ended, unfinished, makespanSeconds, migrations } = simulate({
    nodes: 3,
    seed: 1,
    seconds: 400,
    untilDone: true,
    policy: 'balance',
    workload: placed(awk({ count: 12, length: 20, startMs: 5_000, intervalMs: 1 })),
  });
  expect(unfinished).toBe(0);
  expect(ended).toHaveLength(12);
  expect(makespanSeconds - 5).toBeLessThan(1.05 * 80);
  expect(migrations.filter(({ outcome }) => outcome === 'moved').length).toBeLessThanOrEqual(2);
});
