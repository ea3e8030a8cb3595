// Tests UpdateMerger, which merges the watch updates of all nodes into one cluster state. The updates arrive
// independently, so the merger must decide on which node a migrating process is shown.
import { UpdateMerger } from '../../../../../agent/api/watch/merger';
import type { ClusterUpdate } from '../../../../../agent/api/watch/versioned-store';
import type { LogEntry, Process } from '../../../../../proto';

const PID = (1 << 16) + 100;
const EMPTY_CHANGE: ClusterUpdate = {
  ...{ isSnapshot: false, timeMs: 0, nodes: [], removedNodes: [], processes: [], removedPids: [], idle: [] },
  ...{ entries: [], migrations: [], migrationsChanged: false },
};
const MIGRATION_ENTRY: LogEntry = {
  ...{ node: 1, timeMs: 5, kind: 'migration', text: 'moved' },
  migration: { pid: PID, source: 1, target: 2 },
};

const processOn = (node: number, nmigs: number, overrides: Partial<Process> = {}): Process => ({
  ...{ pid: PID, node, home: 1, nmigs, demand: 1 },
  ...overrides,
});
const nodesOf = (merger: UpdateMerger): Record<number, number | undefined> =>
  Object.fromEntries(merger.store.listedProcesses().map(([pid, { node }]) => [pid, node]));

function createTwoNodeCluster(): UpdateMerger {
  const merger = new UpdateMerger();
  merger.setNodes([{ id: 1 }, { id: 2 }], 0);
  merger.applyUpdate(
    1,
    {
      ...EMPTY_CHANGE,
      isSnapshot: true,
      processes: [processOn(1, 0), processOn(1, 0, { pid: PID + 1, ppid: PID })],
    },
    0,
  );
  return merger;
}

test('lists a migrating process and its child on some node at every moment', () => {
  const merger = createTwoNodeCluster();
  merger.applyUpdate(1, { ...EMPTY_CHANGE, entries: [MIGRATION_ENTRY] }, 1000);
  expect(nodesOf(merger)).toEqual({ [PID]: 2, [PID + 1]: 2 });
  merger.applyUpdate(1, { ...EMPTY_CHANGE, removedPids: [PID, PID + 1] }, 1500);
  expect(nodesOf(merger)).toEqual({ [PID]: 2, [PID + 1]: 2 });
  // The target node reports the process but has not yet measured its CPU demand.
  merger.applyUpdate(2, { ...EMPTY_CHANGE, processes: [processOn(2, 1, { demand: 0 })] }, 1600);
  expect(merger.store.listedProcesses()[0]?.[1].demand).toBe(1);
  merger.applyUpdate(2, { ...EMPTY_CHANGE, processes: [processOn(2, 1, { demand: 0.9 })] }, 2600);
  expect(merger.store.listedProcesses()[0]?.[1].demand).toBe(0.9);
  merger.setNodes([{ id: 1 }, { id: 2 }], 6000);
  expect(nodesOf(merger)).toEqual({ [PID]: 2 }); // the child has exited
  merger.applyUpdate(2, { ...EMPTY_CHANGE, removedPids: [PID] }, 7000);
  expect(nodesOf(merger)).toEqual({});
});

test('prefers the report with the higher migration count, regardless of arrival order', () => {
  const merger = createTwoNodeCluster();
  merger.applyUpdate(2, { ...EMPTY_CHANGE, processes: [processOn(2, 1)] }, 100);
  merger.applyUpdate(1, { ...EMPTY_CHANGE, processes: [processOn(1, 0, { demand: 0.5 })] }, 200);
  expect(nodesOf(merger)).toMatchObject({ [PID]: 2 });
});

test('keeps the state of a silent node, and applies a new snapshot without duplicating log entries', () => {
  const merger = createTwoNodeCluster();
  merger.applyUpdate(1, { ...EMPTY_CHANGE, entries: [{ node: 1, timeMs: 9, text: 'one' }] }, 0);
  merger.setNodes([{ id: 1, state: 'dead' }, { id: 2 }], 60_000);
  expect(nodesOf(merger)).toEqual({ [PID]: 1, [PID + 1]: 1 });
  const entries = [{ node: 1, timeMs: 9, text: 'one' }, MIGRATION_ENTRY];
  merger.applyUpdate(1, { ...EMPTY_CHANGE, isSnapshot: true, processes: [processOn(1, 0)], entries }, 70_000);
  // A migration entry in a snapshot is history, and must not relocate the process.
  expect(nodesOf(merger)).toEqual({ [PID]: 1 });
  expect(merger.store.changesSince(0).entries).toHaveLength(2);
  merger.setNodes([{ id: 2 }], 80_000);
  expect(nodesOf(merger)).toEqual({});
  expect(merger.store.changesSince(1).removedNodes).toEqual([1]);
});

test('ignores migration entries that are not from the home node, and caps the processes per node', () => {
  const merger = createTwoNodeCluster();
  merger.applyUpdate(2, { ...EMPTY_CHANGE, entries: [{ ...MIGRATION_ENTRY, node: 2 }] }, 0);
  expect(nodesOf(merger)).toMatchObject({ [PID]: 1 });
  const manyProcesses = Array.from({ length: 30_000 }, (_, index) =>
    processOn(2, 9, { pid: (2 << 16) + index }),
  );
  merger.applyUpdate(2, { ...EMPTY_CHANGE, processes: manyProcesses }, 0);
  merger.applyUpdate(
    2,
    {
      ...EMPTY_CHANGE,
      processes: manyProcesses.map((entry) => ({ ...entry, pid: Number(entry.pid) + 30_000 })),
    },
    0,
  );
  expect(merger.store.listedProcesses()).toHaveLength(10_002);
});

test('starts a subscriber with the newest log entries of all nodes, in time order', () => {
  const merger = createTwoNodeCluster();
  for (const node of [1, 2]) {
    const entries = Array.from({ length: 200 }, (_, at) => ({
      node,
      timeMs: 10 * at + node,
      text: 'entry',
    }));
    merger.applyUpdate(node, { ...EMPTY_CHANGE, isSnapshot: true, entries }, 0);
  }
  const times = merger.store.changesSince(0).entries.map(({ timeMs }) => Number(timeMs));
  expect([times.length, times[0], times.at(-1)]).toEqual([200, 1001, 1992]);
  expect(times).toEqual([...times].sort((entry, otherEntry) => entry - otherEntry));
});

test('does linear work for many migration entries about a long chain of processes', () => {
  const count = 200;
  let parentReads = 0;
  // Children precede their parents, so that each pass over the rows would find only one more descendant.
  const processes = Array.from({ length: count }, (_, index) => ({
    ...processOn(1, 0, { pid: PID + count - 1 - index }),
    get ppid() {
      parentReads += 1;
      return PID + count - 2 - index;
    },
  }));
  const merger = new UpdateMerger();
  merger.applyUpdate(1, { ...EMPTY_CHANGE, processes }, 0);
  const entries = processes.map(({ pid }) => ({ migration: { pid, source: 1, target: 2 } }));
  merger.applyUpdate(1, { ...EMPTY_CHANGE, entries }, 0);
  expect(Object.values(nodesOf(merger))).toEqual(processes.map(() => 2));
  expect(parentReads).toBeLessThan(10 * count);
});

test('bounds the rows that a node keeps alive with migration entries after removing the rows', () => {
  const merger = createTwoNodeCluster();
  const entries = [{ ...MIGRATION_ENTRY, migration: { pid: PID, source: 1, target: 1 } }];
  for (let round = 1; round <= 4; round++) {
    const pids = Array.from({ length: 5000 }, (_, index) => PID + 5000 * round + index);
    const processes = pids.map((pid) => processOn(1, 0, { pid, ppid: PID }));
    merger.applyUpdate(1, { ...EMPTY_CHANGE, processes }, round);
    merger.applyUpdate(1, { ...EMPTY_CHANGE, entries }, round);
    merger.applyUpdate(1, { ...EMPTY_CHANGE, removedPids: pids }, round);
  }
  expect(merger.store.listedProcesses().length).toBeLessThanOrEqual(10_000);
});
