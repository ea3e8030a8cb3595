// Tests placement in a simulated cluster. Programs started through krgrun are launched on nodes with free
// capacity, so that few migrations are needed afterward.
import { simulate } from './engine/simulate';
import { awk } from './workloads/catalog';
import { placed } from './workloads/workload';

test('spreads twelve krgrun programs over three nodes at launch, with at most two later migrations', async () => {
  const { ended, unfinished, makespanSeconds, migrations } = await simulate({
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
