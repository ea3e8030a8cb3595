// Tests the `mosix` scheduling policy, in which an overloaded node migrates its second busiest process: when
// a migration happens, to which node, and the reason given. See docs/design/scheduler.md.
import * as fc from 'fast-check';
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';
import type { MigrationChoice } from '../../../../scheduler/policies/policy';
import { chooseMigration } from '../../../../scheduler/policies/mosix';
import { aNode, aProcess, aView, anEntry } from '../fixtures';
import type { ClusterView } from '../../../../scheduler/policies/view';

const decide = (view: ClusterView): MigrationChoice => chooseMigration(view, 0, DEFAULT_POLICY, () => 0);
const processes = (count: number, cpus = 1): ReturnType<typeof aProcess>[] =>
  Array.from({ length: count }, (_, index) => aProcess(65_601 + index, { load: Math.min(1, cpus / count) }));

test('migrates the second busiest of six processes to an idle node', () => {
  const choice = decide(aView(processes(6), [anEntry(2)]));
  expect(choice).toMatchObject({
    kind: 'move',
    candidate: { process: { pid: 65_602 }, demand: 1 },
    offer: { target: { entry: { nodeId: 2 } }, cost: 1.3 },
    urgent: true,
    reason: 'n1 has 6.0 runnable per CPU, n2 would have 1.3: migrating 65602 (awk), the second busiest',
  });
  expect(choice.kind === 'move' && choice.limitRunnable).toBeCloseTo(4.7, 9);
});

test.each([
  [2, 0, 'move'],
  [3, 1, 'move'],
  [3, 2, 'stay'],
  [3, 3, 'stay'],
  [4, 2, 'move'],
  [2, 1, 'stay'],
  [1, 0, 'stay'],
  [0, 0, 'stay'],
])('with %i processes on the source and %i on the target: %s', (source, destination, expected) => {
  expect(decide(aView(processes(source), [anEntry(2, { upperRunnable: destination })])).kind).toBe(expected);
});

test('starts migrating at a load of 1.5 on one CPU and 4.5 on four CPUs', () => {
  const kinds = (means: readonly number[], cpus: number): string[] =>
    means.map(
      (meanRunnable) =>
        decide(
          aView(processes(6, cpus), [anEntry(2, { cpus })], {
            meanRunnable,
            node: aNode({ runnable: 6, cpus }),
          }),
        ).kind,
    );
  expect(kinds([1.4, 1.49, 1.5], 1)).toEqual(['stay', 'stay', 'move']);
  expect(kinds([4.4, 4.5, 5.3], 4)).toEqual(['stay', 'move', 'move']);
});

test('marks a migration as urgent only when the target would run the process at least twice as fast', () => {
  const urgent = (source: number, destination: number): boolean | undefined => {
    const choice = decide(aView(processes(source), [anEntry(2, { upperRunnable: destination })]));
    return choice.kind === 'move' ? choice.urgent : undefined;
  };
  expect([urgent(20, 5), urgent(12, 5), urgent(6, 1.8), urgent(4, 2)]).toEqual([true, false, false, false]);
});

test('migrates a process that has its own CPU only to a much faster node, and not if that node is full', () => {
  const full = anEntry(2, { speed: 4, upperRunnable: 4 });
  expect(decide(aView(processes(1), [full, anEntry(3, { speed: 1.2, cpus: 8 })])).kind).toBe('stay');
  expect(decide(aView(processes(1), [full, anEntry(3, { speed: 1.4, cpus: 8 })])).kind).toBe('move');
});

test('includes the node speeds in the reason when they differ', () => {
  const choice = decide(aView(processes(3), [anEntry(2, { speed: 2, upperRunnable: 1 })]));
  expect(choice.reason).toBe(
    'n1 has 3.0 runnable per CPU at speed 1.0, n2 would have 2.3 at speed 2.0: migrating 65602 (awk), the second busiest',
  );
});

test('falls back to the busiest process when the second busiest fits on no node', () => {
  const [first, second, third] = processes(3);
  if (first === undefined || second === undefined || third === undefined) throw new Error('three were made');
  const huge = { ...second, rssBytes: 2 ** 40 };
  expect(decide(aView([first, huge, third], [anEntry(2)]))).toMatchObject({
    candidate: { process: { pid: first.pid } },
    reason: 'n1 has 3.0 runnable per CPU, n2 would have 1.3: migrating 65601 (awk), the busiest',
  });
});

test.each<[string, ClusterView, string, string]>([
  [
    'low load',
    aView(processes(1), [anEntry(2)]),
    'not-loaded',
    'n1 has 1.0 runnable per CPU, below the migration threshold',
  ],
  [
    'no fresh load reports',
    aView(processes(3), []),
    'no-fresh-reports',
    'n1 has 3.0 runnable per CPU, but no available node has reported its load recently',
  ],
  [
    'all nodes busy',
    aView(processes(3), [anEntry(2, { upperRunnable: 3 })]),
    'no-better-node',
    'n1 has 3.0 runnable per CPU, and no other node would be better',
  ],
  [
    'no migratable process',
    aView(
      [aProcess(7, { migratable: false, blockedReason: 'holds a device open' }), aProcess(8, { load: 0 })],
      [anEntry(2)],
    ),
    'nothing-migratable',
    'n1 has 2.0 runnable per CPU, but no process can migrate now; the busiest is 7 (awk): holds a device open',
  ],
  [
    'rising load',
    aView(processes(6), [anEntry(2, { upperRunnable: 6 })], { meanRunnable: 2.25 }),
    'no-better-node',
    'n1 has 2.3 runnable per CPU (6.0 in the last second), and no other node would be better',
  ],
])('gives a reason for not migrating: %s', (_, view, cause, reason) => {
  expect(decide(view)).toEqual({ kind: 'stay', cause, reason });
});

const aCapacity = fc.record({
  cpus: fc.integer({ min: 1, max: 8 }),
  speed: fc.constantFrom(0.5, 1, 1.2, 1.5, 2, 4),
});
const aCount = fc.integer({ min: 0, max: 24 });

test('never migrates a process straight back, for any pair of nodes', async () => {
  await fc.assert(
    fc.property(aCapacity, aCapacity, aCount, aCount, (source, destination, n, m) => {
      const view = aView(processes(n, source.cpus), [anEntry(2, { ...destination, upperRunnable: m })], {
        node: aNode({ ...source, runnable: n }),
      });
      if (decide(view).kind === 'stay') return;
      const reverseView = aView(
        processes(m + 1, destination.cpus),
        [anEntry(1, { ...source, upperRunnable: n - 1 })],
        {
          node: aNode({ ...destination, runnable: m + 1 }),
        },
      );
      expect(decide(reverseView).kind).toBe('stay');
    }),
    { numRuns: 2_000 },
  );
});

test('migrates a process only to a node where it runs faster', async () => {
  await fc.assert(
    fc.property(aCapacity, aCapacity, aCount, aCount, (source, destination, n, m) => {
      const view = aView(processes(n, source.cpus), [anEntry(2, { ...destination, upperRunnable: m })], {
        node: aNode({ ...source, runnable: n }),
      });
      if (decide(view).kind === 'stay') return;
      const speedAt = (count: number, { cpus, speed }: typeof source): number =>
        speed * Math.min(1, cpus / count);
      expect(speedAt(m + 1, destination)).toBeGreaterThan(speedAt(n, source));
    }),
    { numRuns: 2_000 },
  );
});

test('sends the target a load limit equal to the break-even point of the migration', async () => {
  await fc.assert(
    fc.property(aCapacity, aCapacity, aCount, (source, destination, n) => {
      const node = aNode({ ...source, runnable: n });
      const withTarget = (upperRunnable: number): MigrationChoice =>
        decide(aView(processes(n, source.cpus), [anEntry(2, { ...destination, upperRunnable })], { node }));
      const choice = withTarget(0);
      if (choice.kind === 'stay') return;
      expect(withTarget(Math.max(0, choice.limitRunnable - 0.01)).kind).toBe('move');
      expect(withTarget(choice.limitRunnable + 0.01).kind).toBe('stay');
    }),
  );
});
