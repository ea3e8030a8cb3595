// The browser-side model of the cluster for krgview's page: nodes, processes and event log entries, updated
// from the server's feed (web/server/feed.ts). This module does no I/O.
import type { EntryRow, FeedMessage, NodeRow, ProcessRow, ViewerRow } from '../../wire';

/** The CPU demand, in CPUs, below which a process counts as idle and is not drawn. */
export const MIN_BUSY_DEMAND = 0.05;
export const HUES = 6;
const MAX_ENTRIES = 6_000;
const NO_VIEWER: ViewerRow = { name: '', node: 0, refused: {} };

/** The current state of the cluster, built by applying feed messages. */
export class Cluster {
  readonly nodes = new Map<number, NodeRow>();
  readonly processes = new Map<number, ProcessRow>();
  entries: readonly EntryRow[] = [];
  agentError = '';
  viewer = NO_VIEWER;
  /** When the data was last known to be current, by the browser's clock. */
  lastUpdateMs = 0;
  // The server's clock minus the browser's clock.
  #clockOffsetMs = 0;
  readonly #hues = new Map<number, number>();
  readonly #pendingTargets = new Map<number, number>();

  apply(message: FeedMessage, nowMs: number): void {
    if (message.isSnapshot) {
      this.nodes.clear();
      this.processes.clear();
    }
    // Apply removals first: an item that disappeared and came back is listed as both removed and present.
    for (const id of message.removedNodes) this.nodes.delete(id);
    for (const pid of message.removedPids) this.processes.delete(pid);
    for (const node of message.nodes) this.nodes.set(node.id, node);
    for (const process of message.processes) this.processes.set(process.pid, process);
    if (message.entries.length > 0) this.mergeEntries(message.entries);
    this.viewer = message.viewer ?? this.viewer;
    this.agentError = message.agentError;
    this.#clockOffsetMs = message.nowMs - nowMs;
    if (message.agentError === '') this.lastUpdateMs = nowMs;
  }

  /** Shows a process on the target node of a requested migration, until clearPendingTarget() is called. */
  setPendingTarget(pid: number, node: number): void {
    this.#pendingTargets.set(pid, node);
  }

  clearPendingTarget(pid: number): void {
    this.#pendingTargets.delete(pid);
  }

  /** The processes to draw. A process with a pending migration appears on its target node. */
  get shown(): ProcessRow[] {
    return [...this.processes.values()].map((process) => {
      const node = this.#pendingTargets.get(process.pid) ?? process.node;
      return node === process.node ? process : { ...process, node, isMigrating: true };
    });
  }

  /** Adds event log entries, drops duplicates, and keeps the newest MAX_ENTRIES in time order. */
  mergeEntries(entries: readonly EntryRow[]): void {
    const nameOf = ({ timeMs, node, text }: EntryRow): string => `${timeMs} ${node} ${text}`;
    const all = new Map([...this.entries, ...entries].map((entry) => [nameOf(entry), entry]));
    const inOrder = [...all.values()].sort((a, b) => a.timeMs - b.timeMs);
    this.entries = inOrder.slice(-MAX_ENTRIES);
  }

  get ordered(): NodeRow[] {
    return [...this.nodes.values()].sort((a, b) => a.id - b.id);
  }

  /** Updates a fetched process list with newer data from the feed, and sorts by descending CPU demand. */
  withLatest(processes: readonly ProcessRow[]): ProcessRow[] {
    return processes
      .map((process) => this.processes.get(process.pid) ?? process)
      .sort((a, b) => b.demand - a.demand || a.pid - b.pid);
  }

  name(id: number): string {
    return this.nodes.get(id)?.name ?? `node ${id}`;
  }

  /** Converts a time from the browser's clock to the server's clock. */
  clock(nowMs: number): number {
    return nowMs + this.#clockOffsetMs;
  }

  /**
   * Assigns the HUES available colors to home nodes (the nodes where processes started). In a small cluster,
   * every node gets a color. In a large cluster, free colors go to the home nodes with the most CPU demand on
   * other nodes, and a node keeps its color for as long as it has any such demand.
   *
   * @returns the color index by node ID
   */
  colors(processes: Iterable<ProcessRow>): ReadonlyMap<number, number> {
    const hues = this.#hues;
    if (this.nodes.size <= HUES) {
      hues.clear();
      this.ordered.forEach(({ id }, index) => hues.set(id, index));
      return hues;
    }
    const remoteDemand = new Map<number, number>();
    for (const { home, node, demand } of processes)
      if (home !== node && demand > 0) remoteDemand.set(home, (remoteDemand.get(home) ?? 0) + demand);
    for (const home of hues.keys()) if (!remoteDemand.has(home)) hues.delete(home);
    const taken = new Set(hues.values());
    const free = Array.from({ length: HUES }, (_, hue) => hue).filter((hue) => !taken.has(hue));
    const waiting = [...remoteDemand].filter(([home]) => !hues.has(home)).sort((a, b) => b[1] - a[1]);
    free.forEach((hue, index) => {
      const home = waiting[index]?.[0];
      if (home !== undefined) hues.set(home, hue);
    });
    return hues;
  }
}

/** The cluster-wide metrics that the header shows. */
export interface ClusterTotals {
  readonly activeCount: number;
  readonly queuedCount: number;
  readonly remoteCount: number;
  readonly usedCpus: number;
  readonly cpus: number;
  /** In percent; 100 means that all nodes have the same load per CPU. */
  readonly balanced: number;
}

/**
 * Sums the metrics of the reachable nodes and the active processes. `balanced` is 100% minus half the mean
 * absolute deviation of the nodes' load per CPU, relative to the mean.
 */
export function computeTotals(nodes: readonly NodeRow[], processes: Iterable<ProcessRow>): ClusterTotals {
  const reachable = nodes.filter(isReachable);
  const busy = [...processes].filter(({ demand }) => demand >= MIN_BUSY_DEMAND);
  const loads = reachable.map(({ load, cpus }) => load / cpus);
  const mean = sum(loads) / Math.max(1, loads.length);
  const deviation = sum(loads.map((load) => Math.abs(load - mean)));
  return {
    activeCount: busy.length,
    queuedCount: sum(reachable.map(({ queued }) => queued)),
    remoteCount: busy.filter(({ home, node }) => home !== node).length,
    usedCpus: Math.round(sum(reachable.map(({ load, cpus }) => Math.min(load, cpus)))),
    cpus: sum(reachable.map(({ cpus }) => cpus)),
    balanced:
      mean < MIN_BUSY_DEMAND
        ? 100
        : Math.max(0, Math.round(100 * (1 - deviation / (2 * loads.length * mean)))),
  };
}

export function isReachable({ state }: NodeRow): boolean {
  return state === 'online' || state === 'suspect';
}

/** A node's status, as a CSS class and a label. Both are '' for a healthy node that accepts guests. */
export interface Health {
  readonly className: '' | 'gone' | 'suspect' | 'draining' | 'closed';
  readonly label: string;
}

export function healthOf({ state, admission, silentS }: NodeRow): Health {
  if (state === 'dead' || state === 'left') return { className: 'gone', label: state };
  if (state === 'unreachable') return { className: 'gone', label: 'unreachable' };
  if (state === 'incompatible') return { className: 'closed', label: state };
  if (state === 'suspect') return { className: 'suspect', label: `no reply ${silentS} s` };
  if (admission === 'draining') return { className: 'draining', label: 'draining' };
  if (['blocked', 'no-criu', 'in-use', 'reclaimed'].includes(admission))
    return { className: 'closed', label: admission };
  return { className: '', label: '' };
}

export function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

/**
 * Returns whether a process matches a lowercase search query: a substring of the command name, a prefix of
 * the PID, or the full name of the current node or the home node.
 */
export function matchesQuery(
  { comm, pid, home, node }: ProcessRow,
  query: string,
  cluster: Cluster,
): boolean {
  const names = [cluster.name(home), cluster.name(node)].map((name) => name.toLowerCase());
  return comm.toLowerCase().includes(query) || String(pid).startsWith(query) || names.includes(query);
}
