// What the page knows of the cluster, kept up by the feed. Pure.
import type { EntryRow, FeedMessage, NodeRow, ProcessRow, ViewerRow } from '../../wire';

/** CPUs; who wants less is not on the stage. */
export const MIN_BUSY_DEMAND = 0.05;
export const HUES = 6;
const MAX_ENTRIES = 6_000;
const NO_VIEWER: ViewerRow = { name: '', node: 0, refused: {} };

export class Cluster {
  readonly nodes = new Map<number, NodeRow>();
  readonly processes = new Map<number, ProcessRow>();
  entries: readonly EntryRow[] = [];
  agentError = '';
  viewer = NO_VIEWER;
  /** When something was heard last, and how far the server's clock is ahead of ours. */
  lastUpdateMs = 0;
  #clockOffsetMs = 0;
  readonly #hues = new Map<number, number>();
  readonly #pendingTargets = new Map<number, number>();

  apply(message: FeedMessage, nowMs: number): void {
    if (message.isSnapshot) {
      this.nodes.clear();
      this.processes.clear();
    }
    // What has gone and come again is in both lists.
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

  /** Has a process stand where it was sent, until it is there or `settle` says that it did not go. */
  setPendingTarget(pid: number, node: number): void {
    this.#pendingTargets.set(pid, node);
  }

  clearPendingTarget(pid: number): void {
    this.#pendingTargets.delete(pid);
  }

  /** All that is told one by one, and where it is or soon will be. */
  get shown(): ProcessRow[] {
    return [...this.processes.values()].map((process) => {
      const node = this.#pendingTargets.get(process.pid) ?? process.node;
      return node === process.node ? process : { ...process, node, isMigrating: true };
    });
  }

  /** Entries of the journal, some of which may be known. */
  mergeEntries(entries: readonly EntryRow[]): void {
    const nameOf = ({ timeMs, node, text }: EntryRow): string => `${timeMs} ${node} ${text}`;
    const all = new Map([...this.entries, ...entries].map((entry) => [nameOf(entry), entry]));
    const inOrder = [...all.values()].sort((a, b) => a.timeMs - b.timeMs);
    this.entries = inOrder.slice(-MAX_ENTRIES);
  }

  get ordered(): NodeRow[] {
    return [...this.nodes.values()].sort((a, b) => a.id - b.id);
  }

  /** A list that was asked for, with what is known since; those that compute most first. */
  withLatest(processes: readonly ProcessRow[]): ProcessRow[] {
    return processes
      .map((process) => this.processes.get(process.pid) ?? process)
      .sort((a, b) => b.demand - a.demand || a.pid - b.pid);
  }

  name(id: number): string {
    return this.nodes.get(id)?.name ?? `node ${id}`;
  }

  /** What the cluster's clock says. */
  clock(nowMs: number): number {
    return nowMs + this.#clockOffsetMs;
  }

  /**
   * Which homes have a colour: all of a small cluster; of a large one those that have most away, for as long as they
   * have any.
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

/** One line of figures for the whole cluster. */
export interface ClusterTotals {
  readonly computing: number;
  readonly remoteCount: number;
  readonly usedCpus: number;
  readonly cpus: number;
  /** Per cent; 100: every CPU has the same to do. */
  readonly balanced: number;
}

export function computeTotals(nodes: readonly NodeRow[], processes: Iterable<ProcessRow>): ClusterTotals {
  const reachable = nodes.filter(isReachable);
  const busy = [...processes].filter(({ demand }) => demand >= MIN_BUSY_DEMAND);
  const loads = reachable.map(({ load, cpus }) => load / cpus);
  const mean = sum(loads) / Math.max(1, loads.length);
  const deviation = sum(loads.map((load) => Math.abs(load - mean)));
  return {
    computing: busy.length,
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

/** How a node is, as a class for its looks and as a word; '' when there is nothing to say. */
export interface Health {
  readonly className: '' | 'gone' | 'suspect' | 'draining' | 'closed';
  readonly label: string;
}

export function healthOf({ state, admission, silentS }: NodeRow): Health {
  if (state === 'dead' || state === 'left') return { className: 'gone', label: state };
  if (state === 'unreachable') return { className: 'gone', label: 'unreachable' };
  if (state === 'suspect') return { className: 'suspect', label: `no reply ${silentS} s` };
  if (admission === 'draining') return { className: 'draining', label: 'draining' };
  if (admission === 'blocked') return { className: 'closed', label: 'blocked' };
  return { className: '', label: '' };
}

export function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

/** Whether a process goes by these words, in lower case: its name, its PID, the nodes it is on and from. */
export function matchesQuery(
  { comm, pid, home, node }: ProcessRow,
  query: string,
  cluster: Cluster,
): boolean {
  const names = [cluster.name(home), cluster.name(node)].map((name) => name.toLowerCase());
  return comm.toLowerCase().includes(query) || String(pid).startsWith(query) || names.includes(query);
}
