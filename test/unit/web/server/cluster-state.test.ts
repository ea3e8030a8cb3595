// Tests the versioned cluster state in krgview's server. A page that polls with its last version must receive
// every later change exactly once.
import type { ClusterChange__Output, NodeStatus__Output, Process__Output } from '../../../../proto';
import { ClusterState } from '../../../../web/server/cluster-state';

const EMPTY_CHANGE: ClusterChange__Output = {
  ...{
    isSnapshot: false,
    timeMs: 0,
    nodes: [],
    removedNodes: [],
    processes: [],
    removedPids: [],
    idle: [],
    entries: [],
  },
  ...{ migrations: [], migrationsChanged: false, viewer: null },
};
const node = (id: number, load = 0): NodeStatus__Output =>
  ({ id, load, state: 'online' }) as NodeStatus__Output;
const process = (pid: number, demand = 1): Process__Output =>
  ({ pid, demand, load: 0, node: 1, home: 1, rssBytes: 0 }) as Process__Output;

function stateWith(change: Partial<ClusterChange__Output>): ClusterState {
  const state = new ClusterState();
  state.apply({ ...EMPTY_CHANGE, isSnapshot: true, ...change });
  return state;
}

test('returns a snapshot first, then only changes, and nothing without changes', () => {
  const state = stateWith({ nodes: [node(1), node(2)], processes: [process(7)] });
  expect(state.since(0, 5)).toMatchObject({ isSnapshot: true, nowMs: 5, nodes: [{ id: 1 }, { id: 2 }] });
  const seenVersion = state.version;
  expect(state.since(seenVersion, 5)).toBeUndefined();
  state.apply({ ...EMPTY_CHANGE, nodes: [node(2, 3)] });
  state.apply({ ...EMPTY_CHANGE, removedPids: [7] });
  expect(state.since(seenVersion, 5)).toMatchObject({
    isSnapshot: false,
    nodes: [{ id: 2, load: 3 }],
    processes: [],
    removedPids: [7],
  });
});

test('reports a process that was removed and added again', () => {
  const state = stateWith({ processes: [process(7)] });
  const seenVersion = state.version;
  state.apply({ ...EMPTY_CHANGE, removedPids: [7] });
  state.apply({ ...EMPTY_CHANGE, processes: [process(7, 2)] });
  expect(state.since(seenVersion, 0)).toMatchObject({ removedPids: [7], processes: [{ pid: 7, demand: 2 }] });
});

test('sends a new snapshot after the agent restarts', () => {
  const state = stateWith({ processes: [process(7)] });
  const seenVersion = state.version;
  state.setAgentError('the agent has ended');
  expect(state.since(seenVersion, 0)).toMatchObject({ isSnapshot: false, agentError: 'the agent has ended' });
  state.apply({ ...EMPTY_CHANGE, isSnapshot: true, processes: [process(8)] });
  expect(state.since(seenVersion, 0)).toMatchObject({
    isSnapshot: true,
    agentError: '',
    processes: [{ pid: 8 }],
  });
});

test('sends a snapshot to a page that has fallen too far behind', () => {
  const state = stateWith({ processes: [process(1)] });
  const seenVersion = state.version;
  for (let pid = 10; pid < 6_000; pid += 1) {
    state.apply({ ...EMPTY_CHANGE, processes: [process(pid)] });
    state.apply({ ...EMPTY_CHANGE, removedPids: [pid] });
  }
  expect(state.since(seenVersion, 0)).toMatchObject({
    isSnapshot: true,
    processes: [{ pid: 1 }],
    removedPids: [],
  });
});

test('reports a process again when its migration starts and ends', () => {
  const state = stateWith({ processes: [process(7), process(8)] });
  for (const isMigrating of [true, false]) {
    const seenVersion = state.version;
    const migrations = isMigrating ? [{ pid: 7, source: 1, target: 2 }] : [];
    state.apply({ ...EMPTY_CHANGE, migrations, migrationsChanged: true });
    expect(state.since(seenVersion, 0)?.processes).toMatchObject([{ pid: 7, isMigrating }]);
  }
});
