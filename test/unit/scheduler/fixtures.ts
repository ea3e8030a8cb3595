// Fixtures for the scheduler tests: builders for nodes, processes, load reports and cluster views, and a
// driver with a manual clock. Each builder takes only the fields that matter to a test. The scheduler under
// test runs on node n1.
import { DEFAULT_GOSSIP, DEFAULT_POLICY, type SchedulerConfig } from '../../../scheduler/config/config';
import type { LoadEntry, WireEntry } from '../../../scheduler/load-exchange/types';
import type { SchedulerEvent } from '../../../scheduler/state/events';
import type { Decision } from '../../../scheduler/state/decisions';
import type { NodeSample, ProcessSample } from '../../../scheduler/load/samples';
import { step } from '../../../scheduler/scheduler';
import type { SchedulerState } from '../../../scheduler/state/state';
import type { ClusterView } from '../../../scheduler/policies/view';

export const GIB = 2 ** 30;

export const CONFIG: SchedulerConfig = {
  nodeId: 1,
  nodeName: 'n1',
  bootEpoch: 100,
  balance: true,
  policyName: 'balance',
  policy: DEFAULT_POLICY,
  gossip: DEFAULT_GOSSIP,
};

/** Returns a sample of an idle node with one CPU. */
export const aNode = (node: Partial<NodeSample> = {}): NodeSample => ({
  runnable: 0,
  cpus: 1,
  speed: 1,
  freeMemoryBytes: 8 * GIB,
  totalMemoryBytes: 16 * GIB,
  hasInteractiveUser: false,
  guests: 0,
  maxGuests: Infinity,
  ...node,
});

/** Returns a sample of a migratable process that started a minute before time 0. */
export const aProcess = (pid: number, process: Partial<ProcessSample> = {}): ProcessSample => ({
  pid,
  name: 'awk',
  load: 0.5,
  migratable: true,
  rssBytes: 2 ** 20,
  arrivedAtMs: -60_000,
  startedAtMs: -60_000,
  migrationCount: 0,
  migrationCostMs: 100,
  ...process,
});

/** Returns a load table entry for an idle node with one CPU, sampled at time 0. */
export const anEntry = (nodeId: number, entry: Partial<LoadEntry> = {}): LoadEntry => ({
  nodeId,
  name: `n${nodeId}`,
  bootEpoch: 1,
  seq: 1,
  cpus: 1,
  speed: 1,
  upperRunnable: 0,
  runnable: entry.upperRunnable ?? 0,
  reserved: 0,
  exportAgeMs: 0,
  freeMemoryBytes: 8 * GIB,
  totalMemoryBytes: 16 * GIB,
  degraded: false,
  interactive: false,
  admission: 'open',
  sampledAtMs: 0,
  ...entry,
});

/** Returns a load report as sent in a gossip message, with an age instead of a sample time. */
export const aWireEntry = (nodeId: number, entry: Partial<WireEntry> = {}): WireEntry => {
  const { sampledAtMs: _, ...report } = anEntry(nodeId);
  return { ...report, ageMs: 0, ...entry };
};

/**
 * Returns the cluster as seen by n1. Each of `processes` counts as one runnable thread, and all `peers` are
 * alive.
 */
export function aView(
  processes: readonly ProcessSample[],
  peers: readonly LoadEntry[],
  view: Partial<ClusterView> = {},
): ClusterView {
  const runnable = processes.length;
  return {
    nodeId: 1,
    nodeName: 'n1',
    node: aNode({ runnable }),
    meanRunnable: runnable,
    sustainedRunnable: runnable,
    projectedRunnable: runnable,
    lastPlacementAtMs: -Infinity,
    lastChosenNode: 1,
    leaving: new Set(),
    processes,
    smoothedLoads: new Map(processes.map(({ pid, load }) => [pid, load])),
    processBackoffs: new Map(),
    loadTable: new Map(peers.map((entry) => [entry.nodeId, entry])),
    members: new Map(peers.map(({ nodeId }) => [nodeId, 'alive'])),
    assumedLoads: new Map(),
    nodeBackoffs: new Map(),
    roundTripTimes: new Map(),
    ...view,
  };
}

/** Returns `count` CPU-bound processes that share one CPU equally. PIDs start at 65601. */
export const busyProcesses = (count: number, overrides: Partial<ProcessSample> = {}): ProcessSample[] =>
  Array.from({ length: count }, (_, index) =>
    aProcess(65_601 + index, { load: 1 / count, cpuMs: 20_000, ...overrides }),
  );

/**
 * Returns the first decision of the given kind.
 *
 * @throws if there is no decision of that kind
 */
export function findDecision<K extends Decision['kind']>(
  decisions: readonly Decision[],
  kind: K,
): Extract<Decision, { kind: K }> {
  const match = decisions.find(
    (decision): decision is Extract<Decision, { kind: K }> => decision.kind === kind,
  );
  if (match === undefined) throw new Error(`no ${kind} among ${JSON.stringify(decisions)}`);
  return match;
}

export const kindsOf = (decisions: readonly Decision[]): string[] => decisions.map(({ kind }) => kind);

// A gossip decision holds its entries as a view of the load table. Copy the entries into an array so that
// tests can compare them.
const withListedEntries = (decision: Decision): Decision =>
  decision.kind === 'gossip' ? { ...decision, entries: [...decision.entries] } : decision;

/** Feeds events to the scheduler's state machine, using a clock that the test advances manually. */
export class SchedulerDriver {
  now = 0;

  constructor(
    public state: SchedulerState,
    private readonly rng: () => number = () => 0.99,
  ) {}

  /** Advances the clock by `afterMs`, delivers the event and returns the resulting decisions. */
  send(event: SchedulerEvent, afterMs = 0): readonly Decision[] {
    this.now += afterMs;
    const next = step(this.state, event, this.now, this.rng);
    this.state = next.state;
    return next.decisions.map(withListedEntries);
  }

  /**
   * Advances the clock by one second and delivers a load sample. By default the node has one CPU, and each
   * process counts as one runnable thread.
   */
  sampleSecond(processes: readonly ProcessSample[], node: Partial<NodeSample> = {}): readonly Decision[] {
    return this.send(
      { kind: 'sample', node: aNode({ runnable: processes.length, ...node }), processes },
      1_000,
    );
  }

  /** Returns a sample of an idle node with one CPU, with `node` overriding the defaults. */
  node(node: Partial<NodeSample> = {}): NodeSample {
    return aNode(node);
  }

  /**
   * Delivers a new load report from `nodeId`, with the next sequence number and a load of `upperRunnable`
   * runnable threads.
   */
  receiveLoad(nodeId: number, upperRunnable: number, entry: Partial<WireEntry> = {}): readonly Decision[] {
    const seq = (this.state.loadTable.get(nodeId)?.seq ?? 0) + 1;
    return this.send({
      kind: 'gossip',
      from: nodeId,
      entries: [aWireEntry(nodeId, { seq, upperRunnable, runnable: upperRunnable, ...entry })],
      wantsReply: false,
    });
  }
}
