// Tests the data model of krgview's page, which turns the server's updates into totals, history and a journal
// of events.
import { selectEntries, reasonOf } from '../../../../web/page/model/journal';
import { Cluster, healthOf, matchesQuery, computeTotals } from '../../../../web/page/model/cluster';
import { buildCurve, extendCurve, snapshotAt } from '../../../../web/page/model/history';
import { buildTimeline } from '../../../../web/page/model/timeline';
import { formatSentence } from '../../../../web/page/model/format';
import { Hysteresis } from '../../../../web/page/stage/hysteresis';
import type { EntryRow, FeedMessage, NodeRow, ProcessRow, SpanRow } from '../../../../web/wire';

const node = (id: number, overrides: Partial<NodeRow> = {}): NodeRow =>
  ({
    id,
    name: `n${id}`,
    state: 'online',
    admission: 'open',
    load: 0,
    cpus: 4,
    queued: 0,
    ...overrides,
  }) as NodeRow;
const process = (pid: number, overrides: Partial<ProcessRow> = {}): ProcessRow =>
  ({ pid, comm: 'awk', node: 1, home: 1, demand: 1, nmigs: 0, ...overrides }) as ProcessRow;
const message = (overrides: Partial<FeedMessage>): FeedMessage => ({
  ...{
    version: 1,
    isSnapshot: false,
    nowMs: 0,
    agentError: '',
    nodes: [],
    removedNodes: [],
    processes: [],
    removedPids: [],
    entries: [],
  },
  ...overrides,
});
const clusterOf = (nodes: number, processes: readonly ProcessRow[] = []): Cluster => {
  const cluster = new Cluster();
  const list = Array.from({ length: nodes }, (_, index) => node(index + 1));
  cluster.apply(message({ isSnapshot: true, nodes: list, processes }), 0);
  return cluster;
};

describe('the cluster model', () => {
  test('applies incremental updates', () => {
    const cluster = clusterOf(2, [process(7), process(8)]);
    cluster.apply(
      message({ removedPids: [7, 8], processes: [process(8, { node: 2 })], removedNodes: [2] }),
      0,
    );
    expect([...cluster.processes.values()]).toMatchObject([{ pid: 8, node: 2 }]);
    expect(cluster.ordered).toHaveLength(1);
  });

  test("uses the server's clock", () => {
    const cluster = new Cluster();
    cluster.apply(message({ nowMs: 5_000 }), 1_000);
    expect(cluster.clock(2_000)).toBe(6_000);
  });

  test('gives stable colors to the home nodes with the most remote load in a large cluster', () => {
    const cluster = clusterOf(20);
    const remoteProcesses = [9, 8, 7, 6, 5, 4, 3].map((home) =>
      process(home, { home, node: 1, demand: home }),
    );
    expect([...cluster.colors(remoteProcesses).keys()]).toEqual([9, 8, 7, 6, 5, 4]);
    const hue = cluster.colors(remoteProcesses).get(4);
    expect([...cluster.colors(remoteProcesses.slice(1)).keys()]).toEqual([8, 7, 6, 5, 4, 3]);
    expect(cluster.colors(remoteProcesses.slice(1)).get(4)).toBe(hue);
  });

  test('computes the totals for the summary line', () => {
    const nodes = [node(1, { load: 8, queued: 5 }), node(2), node(3, { state: 'dead', queued: 9 })];
    const processes = [process(1), process(2, { node: 2 }), process(3, { demand: 0 })];
    expect(computeTotals(nodes, processes)).toEqual({
      activeCount: 2,
      queuedCount: 5,
      remoteCount: 1,
      usedCpus: 4,
      cpus: 8,
      balanced: 50,
    });
  });

  test.each([
    [{ state: 'dead' }, 'dead'],
    [{ state: 'suspect', silentS: 4 }, 'no reply 4 s'],
    [{ admission: 'draining' }, 'draining'],
    [{ admission: 'blocked' }, 'blocked'],
    [{}, ''],
  ])('labels a node with %j as %j', (overrides, label) => {
    expect(healthOf(node(1, overrides)).label).toBe(label);
  });

  test.each([
    ['aw', true],
    ['65', true],
    ['n2', true],
    ['n', false],
  ])('matches the query %j against process 65601 (awk) from n2: %s', (query, expected) => {
    expect(matchesQuery(process(65_601, { home: 2 }), query, clusterOf(2))).toBe(expected);
  });
});

describe('the history of the last hour', () => {
  const loads = [
    { node: 1, startMs: 0, intervalMs: 5_000, load: [4, 4, 8] },
    { node: 2, startMs: 5_000, intervalMs: 5_000, load: [0, 0] },
  ];
  const span = (overrides: Partial<SpanRow>): SpanRow => ({
    ...{ pid: 7, node: 1, home: 1, comm: 'awk', startMs: 0, endMs: 0, demand: 1, rssMib: 1 },
    ...overrides,
  });

  test('computes the load per CPU over the nodes that were present', () => {
    const cpus = new Map([
      [1, 4],
      [2, 4],
    ]);
    const result = buildCurve(loads, cpus);
    expect(result).toEqual({ t: [0, 5, 10], mean: [100, 50, 100], min: [100, 0, 0], max: [100, 100, 200] });
    extendCurve(result, [node(1, { load: 2 })], 3_600_000 + 10_000);
    expect(result).toEqual({ t: [10, 3610], mean: [100, 50], min: [0, 50], max: [200, 50] });
  });

  test('reconstructs the cluster at a past time', () => {
    const spans = [span({ endMs: 6_000 }), span({ node: 2, startMs: 6_000 })];
    const nodesAt = (ms: number): number[] =>
      snapshotAt({ loads, spans }, [node(1), node(2)], ms).processes.map((row) => row.node);
    expect([nodesAt(3_000), nodesAt(6_000)]).toEqual([[1], [2]]);
    const pastNodes = snapshotAt({ loads, spans }, [node(1), node(2)], 3_000).nodes;
    expect(pastNodes).toMatchObject([{ load: 4, state: 'online' }, { state: 'unreachable' }]);
  });

  test('builds a gapless timeline that ends on the current node of the process', () => {
    const spans = [span({ startMs: 20, endMs: 40 }), span({ startMs: 50, endMs: 60 })];
    expect(buildTimeline(spans, process(7, { node: 2 }), 0, 100)).toMatchObject([
      { from: 0, to: 0.6, row: { node: 1 } },
      { from: 0.6, to: 1, row: { node: 2 } },
    ]);
  });
});

test('merges an event that several nodes reported, and lists the newest journal entry first', () => {
  const entry = (timeMs: number, kind: string, text: string): EntryRow => ({
    timeMs,
    kind,
    text,
    node: 1,
    pid: 0,
  });
  const entries = [
    entry(0, 'node', 'n3 is dead'),
    entry(900, 'node', 'n3 is dead'),
    entry(1_000, 'refused', 'it is locked'),
    entry(2_000, 'decision', 'nothing to do'),
    entry(9_000, 'node', 'n3 is dead'),
  ];
  const times = (list: readonly EntryRow[]): number[] => list.map(({ timeMs }) => timeMs);
  expect(times(selectEntries(entries, 'All', Infinity))).toEqual([9_000, 1_000, 0]);
  expect(times(selectEntries(entries, 'Nodes', 5_000))).toEqual([0]);
});

test('capitalizes a message unless the message starts with a node name', () => {
  expect([formatSentence('it is locked'), formatSentence('n2 is `blocked`')]).toEqual([
    'It is locked.',
    'n2 is blocked.',
  ]);
});

test('shrinks a scale immediately, and grows the scale again only ten seconds later', () => {
  const scale = new Hysteresis<number>(
    (next, shown) => next < shown,
    (next, shown) => next === shown,
  );
  const steps: readonly (readonly [number, number])[] = [
    [5, 0],
    [3, 1_000],
    [5, 2_000],
    [5, 10_999],
    [5, 11_000],
  ];
  expect(steps.map(([value, ms]) => scale.next(value, ms, false))).toEqual([5, 3, 3, 3, 5]);
});

test("shows the scheduler's reason in the journal entry of an automatic migration", () => {
  const rest = { node: 1, pid: 7 };
  const migration = { comm: 'awk', source: 1, target: 2, downtimeMs: 40, reason: 'balancing' };
  const text = 'n1 has 3.0 runnable per CPU, n2 would have 1.0: migrating 7 (awk)';
  const [migrationEntry] = selectEntries(
    [
      { ...rest, timeMs: 0, kind: 'decision', text },
      { ...rest, timeMs: 900, kind: 'migration', text: '7 (awk) moved to n2', migration },
    ],
    'All',
    Infinity,
  );
  expect(reasonOf(migrationEntry?.migration?.reason ?? '', 7)).toBe(
    'n1 has 3.0 runnable per CPU, n2 would have 1.0',
  );
});
