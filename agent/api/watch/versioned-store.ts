// The state behind the `Watch` RPC, which streams cluster changes to its subscribers: nodes, processes,
// migrations and journal (event log) entries, each tagged with the version in which it last changed. A
// subscriber can therefore be sent only the changes since the last version that it received. No I/O.
import type {
  ClusterChange,
  IdleCount,
  LogEntry,
  ActiveMigration,
  NodeStatus,
  Process,
} from '../../../proto';
import { isNodeChangeSignificant } from './change-thresholds';

const MAX_TOMBSTONES = 4096; // A subscriber that has missed more deletions than this gets a full snapshot.
export const MAX_LOG_ENTRIES = 200;

/** Decides whether a change is worth sending. `ageMs` is the time since `previous` was stored. */
type IsSignificant<Row> = (previous: Row, current: Row, ageMs: number) => boolean;

interface VersionedRow<Row> {
  readonly row: Row;
  readonly version: number;
  readonly atMs: number;
}

/** Versioned rows by numeric key, with tombstones for deleted rows. */
class VersionedTable<Row> {
  private readonly rows = new Map<number, VersionedRow<Row>>();
  private readonly tombstones = new Map<number, number>();
  /** The version of the newest discarded tombstone. Deletions cannot be listed for an older version. */
  prunedVersion = 0;

  constructor(private readonly isSignificant: IsSignificant<Row>) {}

  all(): [key: number, row: Row][] {
    return [...this.rows].map(([key, { row }]) => [key, row]);
  }

  keys(): IterableIterator<number> {
    return this.rows.keys();
  }

  /** Stores the row if it is new or has changed significantly, and returns whether the row was stored. */
  set(key: number, row: Row, version: number, nowMs: number): boolean {
    const previous = this.rows.get(key);
    if (previous !== undefined && !this.isSignificant(previous.row, row, nowMs - previous.atMs)) return false;
    this.rows.set(key, { row, version, atMs: nowMs });
    this.tombstones.delete(key);
    return true;
  }

  delete(key: number, version: number): boolean {
    if (!this.rows.delete(key)) return false;
    this.tombstones.set(key, version);
    const [oldest] = this.tombstones;
    if (this.tombstones.size > MAX_TOMBSTONES && oldest !== undefined) {
      this.tombstones.delete(oldest[0]);
      this.prunedVersion = oldest[1];
    }
    return true;
  }

  changesSince(version: number): Row[] {
    return [...this.rows.values()].filter((versioned) => versioned.version > version).map(({ row }) => row);
  }

  deletedSince(version: number): number[] {
    return [...this.tombstones].filter(([, deletedVersion]) => deletedVersion > version).map(([key]) => key);
  }
}

/** A `ClusterChange` message with all fields present, except for `viewer`. */
export type ClusterUpdate = Required<Omit<ClusterChange, 'viewer'>>;

export class VersionedStore {
  private readonly nodes = new VersionedTable<NodeStatus>(isNodeChangeSignificant);
  private readonly processes: VersionedTable<Process>;
  private readonly idle = new VersionedTable<IdleCount>(
    (previous, current) => previous.processes !== current.processes,
  );
  private readonly entries: { readonly entry: LogEntry; readonly version: number }[] = [];
  private migrations: readonly ActiveMigration[] = [];
  private migrationsVersion = 0;
  /** Increases with every significant change. */
  version = 0;

  constructor(isProcessChangeSignificant: IsSignificant<Process>) {
    this.processes = new VersionedTable(isProcessChangeSignificant);
  }

  private bumpVersionIf(isSignificant: boolean): void {
    if (isSignificant) this.version += 1;
  }

  /** In all methods of this class, `nowMs` is a monotonic time. */
  setNode(node: NodeStatus, nowMs: number): void {
    this.bumpVersionIf(this.nodes.set(node.id ?? 0, node, this.version + 1, nowMs));
  }

  /** Removes all nodes that are not in `ids`. */
  retainNodes(ids: ReadonlySet<number>): void {
    for (const id of [...this.nodes.keys()])
      if (!ids.has(id)) this.bumpVersionIf(this.nodes.delete(id, this.version + 1));
    for (const id of [...this.idle.keys()]) if (!ids.has(id)) this.idle.delete(id, this.version);
  }

  setIdle(idleCount: IdleCount): void {
    this.bumpVersionIf(this.idle.set(idleCount.node ?? 0, idleCount, this.version + 1, 0));
  }

  /** Returns the processes that are listed individually, rather than counted as idle. */
  listedProcesses(): [pid: number, process: Process][] {
    return this.processes.all();
  }

  setProcess(process: Process, nowMs: number): void {
    this.bumpVersionIf(this.processes.set(process.pid ?? 0, process, this.version + 1, nowMs));
  }

  removeProcess(pid: number): void {
    this.bumpVersionIf(this.processes.delete(pid, this.version + 1));
  }

  /**
   * Appends journal entries. With `isBackfill`, the entries may be older than stored entries, so the journal
   * is sorted again.
   */
  addEntries(entries: readonly LogEntry[], isBackfill = false): void {
    if (entries.length === 0) return;
    this.version += 1;
    this.entries.push(...entries.slice(-MAX_LOG_ENTRIES).map((entry) => ({ entry, version: this.version })));
    if (isBackfill) this.entries.sort((left, right) => byTime(left.entry, right.entry));
    this.entries.splice(0, this.entries.length - MAX_LOG_ENTRIES);
  }

  hasEntry({ node, timeMs, text }: LogEntry): boolean {
    return this.entries.some(
      ({ entry }) => entry.timeMs === timeMs && entry.node === node && entry.text === text,
    );
  }

  /** Replaces the list of migrations in progress. */
  setMigrations(migrations: readonly ActiveMigration[]): void {
    const isSame =
      migrations.length === this.migrations.length &&
      migrations.every(({ pid, source, target }, index) => {
        const previous = this.migrations[index];
        return previous?.pid === pid && previous?.source === source && previous?.target === target;
      });
    if (isSame) return;
    this.version += 1;
    this.migrations = migrations;
    this.migrationsVersion = this.version;
  }

  /**
   * Returns the changes since `sentVersion`. Returns a full snapshot instead if the subscriber is new, or if
   * the deletions since that version are no longer known.
   */
  changesSince(sentVersion: number): ClusterUpdate {
    const isFullSnapshot = sentVersion < Math.max(1, this.nodes.prunedVersion, this.processes.prunedVersion);
    const version = isFullSnapshot ? 0 : sentVersion;
    const entries = this.entries.filter((versioned) => versioned.version > version).map(({ entry }) => entry);
    return {
      isSnapshot: isFullSnapshot,
      timeMs: Date.now(),
      nodes: this.nodes.changesSince(version),
      removedNodes: isFullSnapshot ? [] : this.nodes.deletedSince(version),
      processes: this.processes.changesSince(version),
      removedPids: isFullSnapshot ? [] : this.processes.deletedSince(version),
      idle: this.idle.changesSince(version),
      entries,
      migrations: [...this.migrations],
      migrationsChanged: isFullSnapshot || this.migrationsVersion > version,
    };
  }
}

const byTime = (left: LogEntry, right: LogEntry): number => Number(left.timeMs) - Number(right.timeMs);
