// The krgview server's copy of the cluster state, built from the change events of the agent (krgd).
//
// Every item is stamped with the version in which the item last changed. A client sends the last version that
// it has seen and receives all newer items, or a full snapshot if the client is too far behind. The server
// therefore needs no queue per client. This module does no I/O.
import type { ClusterChange__Output, NodeStatus__Output, Process__Output } from '../../proto';
import type { EntryRow, FeedMessage, ViewerRow } from '../wire';
import { entryRow, nodeRow, processRow, viewerRow } from './rows';

interface Versioned<T> {
  readonly version: number;
  readonly value: T;
}

const MAX_REMOVED = 5_000;
const MAX_ENTRIES = 600;

export class ClusterState {
  #version = 1;
  /** A client whose version is older than this value gets a full snapshot instead of a delta. */
  #snapshotBefore = 1;
  readonly #nodes = new Map<number, Versioned<NodeStatus__Output>>();
  readonly #idle = new Map<number, number>();
  readonly #processes = new Map<number, Versioned<Process__Output>>();
  #migrating: ReadonlySet<number> = new Set();
  #removedPids: Versioned<number>[] = [];
  #removedNodes: Versioned<number>[] = [];
  #entries: Versioned<EntryRow>[] = [];
  #viewer: ViewerRow | undefined;
  #agentError = '';

  apply(change: ClusterChange__Output): void {
    if (this.#agentError !== '' || !isEmpty(change)) this.#applyChange(change);
  }

  #applyChange(change: ClusterChange__Output): void {
    this.#version += 1;
    this.#agentError = '';
    if (change.isSnapshot) this.#reset();
    for (const node of change.nodes) this.#nodes.set(node.id, this.#stamp(node));
    for (const { node, processes } of change.idle) this.#setIdleCount(node, processes);
    for (const id of change.removedNodes)
      if (this.#nodes.delete(id)) this.#removedNodes.push(this.#stamp(id));
    for (const process of change.processes) this.#processes.set(process.pid, this.#stamp(process));
    for (const pid of change.removedPids)
      if (this.#processes.delete(pid)) this.#removedPids.push(this.#stamp(pid));
    if (change.migrationsChanged) this.#updateMigrating(new Set(change.migrations.map(({ pid }) => pid)));
    this.#entries.push(...change.entries.map((entry) => this.#stamp(entryRow(entry))));
    this.#entries = this.#entries.slice(-MAX_ENTRIES);
    if (change.viewer !== null) this.#viewer = viewerRow(change.viewer);
    this.#trimRemoved();
  }

  /** Records why the connection to the agent failed. The last known state is kept. */
  setAgentError(message: string): void {
    if (message === this.#agentError) return;
    this.#agentError = message;
    this.#version += 1;
  }

  get version(): number {
    return this.#version;
  }

  /** Returns the changes after `seenVersion`, or undefined if there are none. Pass 0 for a full snapshot. */
  since(seenVersion: number, nowMs: number): FeedMessage | undefined {
    if (seenVersion === this.#version) return undefined;
    const isSnapshot = seenVersion < this.#snapshotBefore;
    const newer = <T>(list: Iterable<Versioned<T>>): T[] =>
      [...list].filter(({ version }) => isSnapshot || version > seenVersion).map(({ value }) => value);
    return {
      ...{ version: this.#version, isSnapshot, nowMs, agentError: this.#agentError },
      nodes: newer(this.#nodes.values()).map((node) => nodeRow(node, this.#idle.get(node.id) ?? 0)),
      removedNodes: isSnapshot ? [] : newer(this.#removedNodes),
      processes: newer(this.#processes.values()).map((process) =>
        processRow(process, this.#migrating.has(process.pid)),
      ),
      removedPids: isSnapshot ? [] : newer(this.#removedPids),
      entries: newer(this.#entries),
      ...(isSnapshot && this.#viewer !== undefined ? { viewer: this.#viewer } : {}),
    };
  }

  #stamp<T>(value: T): Versioned<T> {
    return { version: this.#version, value };
  }

  #setIdleCount(id: number, processes: number): void {
    this.#idle.set(id, processes);
    const node = this.#nodes.get(id);
    if (node !== undefined) this.#nodes.set(id, this.#stamp(node.value));
  }

  #updateMigrating(migrating: ReadonlySet<number>): void {
    for (const pid of [...this.#migrating, ...migrating]) {
      const process = this.#processes.get(pid);
      if (process !== undefined && migrating.has(pid) !== this.#migrating.has(pid))
        this.#processes.set(pid, this.#stamp(process.value));
    }
    this.#migrating = migrating;
  }

  #reset(): void {
    this.#snapshotBefore = this.#version;
    for (const map of [this.#nodes, this.#idle, this.#processes]) map.clear();
    for (const list of [this.#removedPids, this.#removedNodes, this.#entries]) list.length = 0;
  }

  #trimRemoved(): void {
    if (this.#removedPids.length <= MAX_REMOVED) return;
    this.#removedPids = this.#removedPids.slice(-MAX_REMOVED / 2);
    this.#snapshotBefore = Math.max(this.#snapshotBefore, this.#removedPids[0]?.version ?? 0);
  }
}

// Returns whether the change event is only a heartbeat from the agent.
function isEmpty({ isSnapshot, migrationsChanged, ...change }: ClusterChange__Output): boolean {
  const { nodes, removedNodes, processes, removedPids, idle, entries } = change;
  const lists = [nodes, removedNodes, processes, removedPids, idle, entries];
  return !isSnapshot && !migrationsChanged && lists.every(({ length }) => length === 0);
}
