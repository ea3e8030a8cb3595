// Tests the planning of a drain, which migrates processes off a node: the order of the process trees, their
// targets, the concurrency limit, and trees that no node accepts. A guest is a process that started on
// another node, its home.
import type { LoadEntry } from '../../../../scheduler/load-exchange/types';
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';
import {
  startDrainMigrations,
  deferDrainMigration,
  finishDrainMigration,
  mayGetTarget,
  maxConcurrentMigrations,
  postponeDrainMigration,
  INITIAL_DRAIN_STATE,
  stopped,
  activeMigrationCount,
  withTrees,
  type DrainMigration,
  type DrainState,
} from '../../../../scheduler/rules/drain';
import { treesToDrain, type DrainCandidate } from '../../../../scheduler/rules/drain-order';
import type { TargetInput } from '../../../../scheduler/policies/targets';
import { anEntry, GIB } from '../fixtures';

const NOW = 10_000;
const MIB = 2 ** 20;
const resident = (pid: number, overrides: Partial<DrainCandidate> = {}): DrainCandidate => ({
  pid,
  name: 'awk',
  parent: undefined,
  home: 1,
  isGuest: false,
  isTreeRoot: true,
  mustLeave: true,
  load: 0,
  nodes: {},
  rssBytes: MIB,
  ...overrides,
});
const view = (...entries: readonly LoadEntry[]): TargetInput => ({
  loadTable: new Map(entries.map((entry) => [entry.nodeId, entry])),
  members: new Map(entries.map(({ nodeId }) => [nodeId, 'alive'])),
  assumedLoads: new Map(),
  nodeBackoffs: new Map(),
});
const fresh = (nodeId: number, entry: Partial<LoadEntry> = {}): LoadEntry =>
  anEntry(nodeId, { sampledAtMs: NOW, ...entry });
const pids = (trees: readonly DrainCandidate[]): number[] => trees.map(({ pid }) => pid);
const startMigrations = (
  state: DrainState,
  nodes: TargetInput,
  maxConcurrent = 4,
): { state: DrainState; migrations: readonly DrainMigration[] } =>
  startDrainMigrations(state, nodes, maxConcurrent, NOW, DEFAULT_POLICY, () => 0);
const destinations = ({ migrations }: { migrations: readonly DrainMigration[] }): number[][] =>
  migrations.map(({ tree, node }) => [tree.pid, node]);

test('selects only the topmost processes that must leave, because descendants migrate with them', () => {
  expect(
    pids(
      treesToDrain(
        [
          resident(1, { mustLeave: false }),
          resident(2, { parent: 1 }),
          resident(3, { parent: 2 }),
          resident(4, { parent: 3 }),
        ],
        new Set(),
      ),
    ),
  ).toEqual([2]);
});

test('tries the descendants of a process that could not migrate', () => {
  const family = [
    resident(2),
    resident(3, { parent: 2 }),
    resident(4, { parent: 2, mustLeave: false }),
    resident(5, { parent: 4 }),
    resident(6, { parent: 3 }),
  ];
  expect(pids(treesToDrain(family, new Set([2])))).toEqual([3, 5]);
});

test('orders trees by guests first, then size, then PID, and lists only the root of each tree', () => {
  const residents = [
    resident(4),
    resident(3),
    resident(2, { rssBytes: 2 * MIB }),
    resident(9, { isGuest: true, home: 2 }),
    resident(10, { parent: 9, isTreeRoot: false }),
  ];
  expect(pids(treesToDrain(residents, new Set()))).toEqual([9, 2, 3, 4]);
});

test('terminates on a cycle of parent links, which an inconsistent snapshot can contain', () => {
  expect(
    pids(
      treesToDrain(
        [
          resident(2, { parent: 3, mustLeave: false }),
          resident(3, { parent: 2, mustLeave: false }),
          resident(4, { parent: 3 }),
        ],
        new Set(),
      ),
    ),
  ).toEqual([4]);
});

test('scales concurrent migrations with the CPU count, between 4 and 16', () => {
  expect([0.5, 1, 2, 64].map(maxConcurrentMigrations)).toEqual([4, 4, 8, 16]);
});

test('respects the concurrency limit and starts the next migration when one finishes', () => {
  const first = startMigrations(
    withTrees(
      INITIAL_DRAIN_STATE,
      [1, 2, 3].map((pid) => resident(pid)),
    ),
    view(fresh(2)),
    2,
  );
  expect(destinations(first)).toEqual([
    [1, 2],
    [2, 2],
  ]);
  expect(startMigrations(first.state, view(fresh(2)), 2).migrations).toEqual([]);
  const [move] = first.migrations as [DrainMigration];
  const second = startMigrations(
    finishDrainMigration(first.state, move, undefined, NOW, DEFAULT_POLICY),
    view(fresh(2)),
    2,
  );
  expect(destinations(second)).toEqual([[3, 2]]);
  expect(activeMigrationCount(second.state)).toBe(2);
});

test('sends a guest home even if the home is busier, or to another node if the home is draining', () => {
  const guest = withTrees(INITIAL_DRAIN_STATE, [resident(1, { isGuest: true, home: 3 })]);
  expect(destinations(startMigrations(guest, view(fresh(2), fresh(3, { upperRunnable: 9 }))))).toEqual([
    [1, 3],
  ]);
  expect(destinations(startMigrations(guest, view(fresh(2), fresh(3, { admission: 'draining' }))))).toEqual([
    [1, 2],
  ]);
});

test('counts trees already sent against a target, so idle trees spread out and memory is not overcommitted', () => {
  const sleepers = withTrees(
    INITIAL_DRAIN_STATE,
    Array.from({ length: 12 }, (_, index) => resident(index + 1)),
  );
  const nodes = destinations(startMigrations(sleepers, view(fresh(2), fresh(3)), 12)).map(([, node]) => node);
  expect(nodes.filter((node) => node === 3).length).toBeGreaterThanOrEqual(3);
  const large = withTrees(INITIAL_DRAIN_STATE, [
    resident(1, { rssBytes: GIB }),
    resident(2, { rssBytes: GIB }),
  ]);
  expect(
    destinations(
      startMigrations(
        large,
        view(
          fresh(2, { freeMemoryBytes: 2 * GIB }),
          fresh(3, { upperRunnable: 5, freeMemoryBytes: 2 * GIB }),
        ),
      ),
    ),
  ).toEqual([
    [1, 2],
    [2, 3],
  ]);
});

test('tries a refused tree on at most three nodes, then records the last reason', () => {
  const nodes = view(
    fresh(2),
    fresh(3, { upperRunnable: 2 }),
    fresh(4, { upperRunnable: 4 }),
    fresh(5, { upperRunnable: 6 }),
  );
  let state = withTrees(INITIAL_DRAIN_STATE, [resident(1)]);
  for (const node of [2, 3, 4]) {
    const next = startMigrations(state, nodes);
    expect(destinations(next)).toEqual([[1, node]]);
    state = finishDrainMigration(
      next.state,
      next.migrations[0] as DrainMigration,
      `n${node} would not`,
      NOW,
      DEFAULT_POLICY,
    );
  }
  expect(startMigrations(state, nodes).migrations).toEqual([]);
  expect(state.stuck).toEqual(new Map([[1, 'n4 would not']]));
});

test('records a reason for every tree when no node accepts processes', () => {
  const { state, migrations } = startMigrations(
    withTrees(INITIAL_DRAIN_STATE, [resident(1), resident(2)]),
    view(fresh(2, { admission: 'blocked' })),
  );
  expect(migrations).toEqual([]);
  expect(state.waiting).toEqual([]);
  expect([...state.stuck.values()]).toEqual([
    'no other node is accepting processes',
    'no other node is accepting processes',
  ]);
});

test('starts no migration and retries no refused tree after a stop', () => {
  const first = startMigrations(
    withTrees(INITIAL_DRAIN_STATE, [resident(1), resident(2)]),
    view(fresh(2), fresh(3)),
    1,
  );
  const ended = finishDrainMigration(
    stopped(first.state),
    first.migrations[0] as DrainMigration,
    'n2 would not',
    NOW,
    DEFAULT_POLICY,
  );
  expect(startMigrations(ended, view(fresh(2), fresh(3))).migrations).toEqual([]);
  expect(activeMigrationCount(ended)).toBe(0);
});

test('respects the node sets of a tree, even when they exclude the home node', () => {
  const state = withTrees(INITIAL_DRAIN_STATE, [
    resident(7, { nodes: { allow: [3] } }),
    resident(8, { isGuest: true, home: 2, nodes: { deny: [2] } }),
    resident(9, { nodes: { allow: [1] } }),
  ]);
  const next = startMigrations(state, view(fresh(2), fresh(3)));
  expect(destinations(next)).toEqual([
    [7, 3],
    [8, 3],
  ]);
  expect(next.state.stuck.get(9)).toBe('no other node is accepting processes');
});

test('retries a tree that is not at a safe point after the others, and reports it when time runs out', () => {
  const nodes = view(fresh(2));
  const first = startMigrations(withTrees(INITIAL_DRAIN_STATE, [resident(1), resident(2)]), nodes, 1);
  const migration = first.migrations[0] as DrainMigration;
  const postponed = postponeDrainMigration(first.state, migration, 'walking', true);
  expect(destinations(startMigrations(postponed, nodes))).toEqual([
    [2, 2],
    [1, 2],
  ]);
  expect(finishDrainMigration(postponed, migration, undefined, NOW, DEFAULT_POLICY).stuck.size).toBe(0);
  const late = postponeDrainMigration(first.state, migration, 'walking', false);
  expect([pids(late.waiting), late.stuck]).toEqual([[2], new Map([[1, 'walking']])]);
});

test('tries other nodes after a temporary refusal, and the same node again after a delay', () => {
  const tree = resident(1);
  const deferred = deferDrainMigration(INITIAL_DRAIN_STATE, { tree, node: 2 }, 'no answer', NOW);
  expect(destinations(startMigrations(deferred, view(fresh(2), fresh(3))))).toEqual([[1, 3]]);
  const at = (now: number): ReturnType<typeof startMigrations> =>
    startDrainMigrations(
      deferred,
      view(fresh(2, { sampledAtMs: now })),
      4,
      now,
      DEFAULT_POLICY,
      () => 0,
      () => true,
    );
  expect([destinations(at(NOW)), pids(at(NOW).state.waiting)]).toEqual([[], [1]]);
  expect(destinations(at(NOW + 1000))).toEqual([[1, 2]]);
});

test.each<[string, boolean, readonly LoadEntry[], Partial<DrainCandidate>, readonly number[]]>([
  ['that has sent no load report', true, [], {}, []],
  ['whose load report is outdated', true, [fresh(2, { sampledAtMs: -1e6 })], {}, []],
  ['that is draining', true, [fresh(2, { admission: 'draining' })], {}, []],
  ['that is blocked', false, [fresh(2, { admission: 'blocked' })], {}, []],
  ['that lacks the memory', false, [fresh(2, { freeMemoryBytes: 0 })], {}, []],
  ['on which the tree may not run', false, [], { nodes: { deny: [2] } }, []],
  ['after a lasting refusal by another node', false, [], {}, [3]],
  ['that is the home, after a lasting refusal by another node', true, [], { home: 2 }, [3]],
])('waiting for a node %s: %s', (_, expected, entries, overrides, refusedBy) => {
  const state = { ...INITIAL_DRAIN_STATE, refused: new Map([[1, refusedBy]]) };
  expect(mayGetTarget(state, resident(1, overrides), [2], view(...entries), NOW, DEFAULT_POLICY)).toBe(
    expected,
  );
});
