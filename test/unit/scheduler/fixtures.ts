// Ready-made nodes, processes, news and views for scheduler tests. Every function takes what the test is
// about.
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

export const aWireEntry = (nodeId: number, entry: Partial<WireEntry> = {}): WireEntry => {
  const { sampledAtMs: _, ...report } = anEntry(nodeId);
  return { ...report, ageMs: 0, ...entry };
};

/** n1 as it sees itself with these processes, all busy, and these others, all alive. */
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
    ...view,
  };
}

/** As many processes that want a whole CPU of a node with one. */
export const busyProcesses = (count: number, overrides: Partial<ProcessSample> = {}): ProcessSample[] =>
  Array.from({ length: count }, (_, index) =>
    aProcess(65_601 + index, { load: 1 / count, cpuMs: 20_000, ...overrides }),
  );

/** The decision of this kind among these; throws when there is none. */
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

// What is told names a part of a board: listed, for tests to look at.
const withListedEntries = (decision: Decision): Decision =>
  decision.kind === 'gossip' ? { ...decision, entries: [...decision.entries] } : decision;

/** A scheduler with a clock that a test moves by hand. */
export class SchedulerDriver {
  now = 0;

  constructor(
    public state: SchedulerState,
    private readonly rng: () => number = () => 0.99,
  ) {}

  /** Steps `afterMs` later; returns the decisions. */
  send(event: SchedulerEvent, afterMs = 0): readonly Decision[] {
    this.now += afterMs;
    const next = step(this.state, event, this.now, this.rng);
    this.state = next.state;
    return next.decisions.map(withListedEntries);
  }

  /** A second passes with these processes, all busy on one CPU; the others tell anew what they told last. */
  sampleSecond(processes: readonly ProcessSample[], node: Partial<NodeSample> = {}): readonly Decision[] {
    return this.send(
      { kind: 'sample', node: aNode({ runnable: processes.length, ...node }), processes },
      1_000,
    );
  }

  /** This node with one CPU, but for what is given. */
  node(node: Partial<NodeSample> = {}): NodeSample {
    return aNode(node);
  }

  /** Node n says now, as its next word, that it has so many runnable. */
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
