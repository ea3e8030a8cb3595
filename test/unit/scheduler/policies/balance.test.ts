// Tests the default scheduling policy, `balance`: which process migrates, to which node, and the reason
// given. The policy expects a process to need as much CPU time again as it has already used, and migrates the
// process that would save the most time. See docs/design/scheduler.md.
import * as fc from 'fast-check';
import type { LoadEntry } from '../../../../scheduler/load-exchange/types';
import type { MigrationChoice } from '../../../../scheduler/policies/policy';
import { DEFAULT_POLICY, type PolicyConfig } from '../../../../scheduler/config/config';
import { chooseMigration } from '../../../../scheduler/policies/balance';
import type { ProcessSample } from '../../../../scheduler/load/samples';
import type { ClusterView } from '../../../../scheduler/policies/view';
import { GIB, aNode, aProcess, aView, anEntry } from '../fixtures';

const decide = (view: ClusterView, policy: Partial<PolicyConfig> = {}): MigrationChoice =>
  chooseMigration(view, 0, { ...DEFAULT_POLICY, ...policy }, () => 0);
const busyProcesses = (count: number, cpus = 1, overrides: Partial<ProcessSample> = {}): ProcessSample[] =>
  Array.from({ length: count }, (_, index) =>
    aProcess(65_601 + index, { load: Math.min(1, cpus / count), cpuMs: 10_000, ...overrides }),
  );
const target = (choice: MigrationChoice): number | undefined =>
  choice.kind === 'move' ? choice.offer.target.entry.nodeId : undefined;
const pid = (choice: MigrationChoice): number | undefined =>
  choice.kind === 'move' ? choice.candidate.process.pid : undefined;
const peerEntry = (nodeId: number, runnable: number, overrides: Partial<LoadEntry> = {}): LoadEntry =>
  anEntry(nodeId, { runnable, upperRunnable: runnable, ...overrides });

test('migrates one of six processes to an idle node, and states the saving and the cost', () => {
  const choice = decide(aView(busyProcesses(6), [peerEntry(2, 0)]));
  expect(choice).toMatchObject({
    kind: 'move',
    candidate: { process: { pid: 65_601 }, demand: 1 },
    reason:
      'n1 has 6.0 runnable per CPU, n2 would have 1.0: migrating 65601 (awk), which would save 47 s for a cost of 100 ms',
  });
  // The break-even load on the target is the source's load minus the migration cost per second of CPU time
  // used: 6 − 0.1 s / 10 s = 5.99. The limit subtracts the process itself (1) and the noise margin (0.25).
  expect(choice.kind === 'move' && choice.limitRunnable).toBeCloseTo(5.99 - 1.25, 6);
});

// One second of work takes 2 s on a source with two processes, and counts as 1.25 s on an idle target (noise
// margin included). A migration therefore saves 3/4 of the remaining CPU time. The saving must exceed the
// 100 ms cost, or eight times that cost if the scheduler has recently placed a new program.
test.each([
  ['never', -Infinity, 130, 'stay'],
  ['never', -Infinity, 140, 'move'],
  ['a second ago', -1_000, 140, 'stay'],
  ['a second ago', -1_000, 1_060, 'stay'],
  ['a second ago', -1_000, 1_070, 'move'],
  ['a minute ago', -60_000, 140, 'move'],
])(
  'requires a larger saving after a recent placement: last placement %s (%i ms), %i ms of CPU used: %s',
  (_, lastPlacementAtMs, cpuMs, expected) => {
    expect(decide(aView(busyProcesses(2, 1, { cpuMs }), [peerEntry(2, 0)], { lastPlacementAtMs })).kind).toBe(
      expected,
    );
  },
);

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
  expect(decide(aView(busyProcesses(source), [peerEntry(2, destination)])).kind).toBe(expected);
});

test('migrates one child instead of a whole busy tree that gets half of the CPU but would overload the target too', () => {
  const child = { load: 0.12, runnable: 1, cpuMs: 5_000 };
  const parent = aProcess(65_601, { load: 0.5, runnable: 4, cpuMs: 20_000 });
  const family = [parent, ...[2, 3, 4].map((last) => aProcess(65_600 + last, child))];
  const view = (hasInteractiveUser: boolean): ClusterView =>
    aView(family, [peerEntry(2, 0)], {
      node: aNode({ runnable: 4, hasInteractiveUser }),
      sustainedRunnable: 4,
    });
  expect(pid(decide(view(false)))).toBe(65_602);
  expect(pid(decide(view(true), { interactiveFactor: 3 }))).toBe(65_602);
});

test('migrates the process with the most CPU time, which has the most expected work left', () => {
  const processes = busyProcesses(3).map((process, index) => ({
    ...process,
    cpuMs: [5_000, 20_000, 8_000][index],
  }));
  expect(pid(decide(aView(processes, [peerEntry(2, 0)])))).toBe(65_602);
});

test('skips a process whose migration costs more than it saves', () => {
  const [first, second, third] = busyProcesses(3);
  if (first === undefined || second === undefined || third === undefined) throw new Error('three were made');
  expect(
    pid(
      decide(aView([{ ...first, cpuMs: 11_000, migrationCostMs: 60_000 }, second, third], [peerEntry(2, 0)])),
    ),
  ).toBe(65_602);
  expect(decide(aView(busyProcesses(3, 1, { migrationCostMs: 60_000 }), [peerEntry(2, 0)]))).toMatchObject({
    kind: 'stay',
    cause: 'no-better-node',
    reason:
      'n1 has 3.0 runnable per CPU, and n2, the best other node, would have 1.0: no migration would gain more than it costs',
  });
});

test('prefers the highest nice value among similar gains, but not over a much larger gain', () => {
  const [first, second] = busyProcesses(2);
  if (first === undefined || second === undefined) throw new Error('two were made');
  expect(pid(decide(aView([first, { ...second, priority: 10, cpuMs: 9_500 }], [peerEntry(2, 0)])))).toBe(
    65_602,
  );
  expect(pid(decide(aView([first, { ...second, priority: 10, cpuMs: 5_000 }], [peerEntry(2, 0)])))).toBe(
    65_601,
  );
});

test('counts the reservations of a target as load', () => {
  expect(target(decide(aView(busyProcesses(6), [peerEntry(2, 0, { reserved: 3 }), peerEntry(3, 2)])))).toBe(
    3,
  );
});

test('picks a node with a degraded agent only when there is no other target', () => {
  expect(
    target(decide(aView(busyProcesses(6), [peerEntry(2, 0, { degraded: true }), peerEntry(3, 2)]))),
  ).toBe(3);
  expect(target(decide(aView(busyProcesses(6), [peerEntry(2, 0, { degraded: true })])))).toBe(2);
});

test('treats a node with an interactive user as slower by the configured factor', () => {
  const interactivePeer = aView(busyProcesses(2), [peerEntry(2, 0, { interactive: true })]);
  // The target's stretch (wall time per second of work) is 1.25 * 1.5, which is below the local 2.
  expect(decide(interactivePeer, { interactiveFactor: 1.5 }).kind).toBe('move');
  expect(decide(interactivePeer, { interactiveFactor: 2 }).kind).toBe('stay');
  expect(
    decide(
      aView(busyProcesses(1), [peerEntry(2, 0)], { node: aNode({ runnable: 1, hasInteractiveUser: true }) }),
    ).kind,
  ).toBe('move');
});

test('respects the allow and deny node sets of a process', () => {
  const others = [peerEntry(2, 0), peerEntry(3, 1)];
  expect(target(decide(aView(busyProcesses(6, 1, { deny: [2] }), others)))).toBe(3);
  expect(target(decide(aView(busyProcesses(6, 1, { allow: [1, 3] }), others)))).toBe(3);
  expect(decide(aView(busyProcesses(6, 1, { allow: [1] }), others)).kind).toBe('stay');
});

test('does not migrate a process that would leave the target short of memory', () => {
  const other = peerEntry(2, 0, { freeMemoryBytes: 2 * GIB, totalMemoryBytes: 20 * GIB });
  expect(decide(aView(busyProcesses(3, 1, { rssBytes: 0.9 * GIB }), [other])).kind).toBe('move');
  expect(decide(aView(busyProcesses(3, 1, { rssBytes: 0.95 * GIB }), [other])).kind).toBe('stay');
});

test('keeps a migrated process in place for 32 times the cost, doubling per migration up to five minutes', () => {
  const residencyS = (migrationCount: number, migrationCostMs = 100): number => {
    const migrates = (sinceMs: number): boolean =>
      decide(
        aView(
          busyProcesses(3, 1, { migrationCount, migrationCostMs, cpuMs: 1e6, lastMigratedAtMs: -sinceMs }),
          [peerEntry(2, 0)],
        ),
      ).kind === 'move';
    return (
      [1.6, 3.2, 6.4, 12.8, 25.6, 51.2, 102.4, 204.8, 300].find((seconds) => migrates(seconds * 1_000)) ??
      Infinity
    );
  };
  expect([1, 2, 3, 6].map((moves) => residencyS(moves))).toEqual([3.2, 6.4, 12.8, 102.4]);
  expect(residencyS(20)).toBe(300);
});

test('does not migrate between equal four-CPU nodes while every process has a CPU', () => {
  const cpus = 4;
  expect(
    decide(aView(busyProcesses(4, cpus), [peerEntry(2, 0, { cpus })], { node: aNode({ cpus, runnable: 4 }) }))
      .kind,
  ).toBe('stay');
  expect(
    decide(aView(busyProcesses(5, cpus), [peerEntry(2, 0, { cpus })], { node: aNode({ cpus, runnable: 5 }) }))
      .kind,
  ).toBe('move');
});

test.each<[string, ClusterView, string, string]>([
  [
    'low load',
    aView(busyProcesses(1), [peerEntry(2, 0)]),
    'not-loaded',
    'n1 has 1.0 runnable per CPU, below the migration threshold',
  ],
  [
    'no fresh load reports',
    aView(busyProcesses(3), []),
    'no-fresh-reports',
    'n1 has 3.0 runnable per CPU, but no available node has reported its load recently',
  ],
  [
    'all nodes busy',
    aView(busyProcesses(3), [peerEntry(2, 3), peerEntry(3, 2)]),
    'no-better-node',
    'n1 has 3.0 runnable per CPU, and n3, the best other node, would have 3.0: no migration would gain more than it costs',
  ],
  [
    'no migratable process',
    aView(
      [aProcess(7, { migratable: false, blockedReason: 'holds a device open' }), aProcess(8, { load: 0 })],
      [peerEntry(2, 0)],
    ),
    'nothing-migratable',
    'n1 has 2.0 runnable per CPU, but no process can migrate now; the busiest is 7 (awk): holds a device open',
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
      const view = aView(busyProcesses(n, source.cpus), [peerEntry(2, m, destination)], {
        node: aNode({ ...source, runnable: n }),
      });
      if (decide(view).kind === 'stay') return;
      const reverseView = aView(busyProcesses(m + 1, destination.cpus), [peerEntry(1, n - 1, source)], {
        node: aNode({ ...destination, runnable: m + 1 }),
      });
      expect(decide(reverseView).kind).toBe('stay');
    }),
    { numRuns: 2_000 },
  );
});

test('migrates a process only to a node where it runs faster', async () => {
  await fc.assert(
    fc.property(aCapacity, aCapacity, aCount, aCount, (source, destination, n, m) => {
      const view = aView(busyProcesses(n, source.cpus), [peerEntry(2, m, destination)], {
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
      const withTarget = (runnable: number): MigrationChoice =>
        decide(aView(busyProcesses(n, source.cpus), [peerEntry(2, runnable, destination)], { node }));
      const choice = withTarget(0);
      if (choice.kind === 'stay') return;
      expect(withTarget(Math.max(0, choice.limitRunnable - 0.01)).kind).toBe('move');
      expect(withTarget(choice.limitRunnable + 0.01).kind).toBe('stay');
    }),
  );
});
