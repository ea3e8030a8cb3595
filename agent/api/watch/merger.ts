// Merges the watch updates of all nodes into one state of the cluster, for cluster-watch.ts. Decides where a
// process is shown during a migration, when two nodes report the same process or, briefly, no node does. No
// I/O.
import { homeOf, type LogEntry, type ActiveMigration, type NodeStatus, type Process } from '../../../proto';
import { VersionedStore, type ClusterUpdate } from './versioned-store';

const MAX_PROCESSES_PER_NODE = 10_000; // the default, for root agents
const MAX_MIGRATIONS_PER_NODE = 1000;
// For all nodes together. An arriving row outlives its report, so the limit per node does not cover the row.
const MAX_ARRIVING = 10_000;
/**
 * How long a migrated process is shown on its target with its old measurements, while the target has not yet
 * measured the process.
 */
const ARRIVAL_GRACE_MS = 4000;

interface NodeState {
  readonly processes: Map<number, Process>;
  migrations: readonly ActiveMigration[];
}

export class UpdateMerger {
  // Every change counts, because each node has already applied change-thresholds.ts to its processes.
  readonly store = new VersionedStore((before, now) => before !== now);
  private readonly nodeStates = new Map<number, NodeState>();
  private readonly arriving = new Map<number, { readonly process: Process; readonly untilMs: number }>();

  /**
   * Updates the status of the given nodes and forgets all other nodes. An unreachable node keeps its last
   * reported processes.
   */
  setNodes(nodes: readonly NodeStatus[], nowMs: number): void {
    const ids = new Set(nodes.map(({ id = 0 }) => id));
    for (const node of nodes) this.store.setNode(node, nowMs);
    this.store.retainNodes(ids);
    for (const [id, { processes }] of this.nodeStates) {
      if (ids.has(id)) continue;
      this.nodeStates.delete(id);
      for (const pid of processes.keys()) this.reconcile(pid, nowMs);
    }
    for (const [pid, { untilMs }] of this.arriving) if (untilMs <= nowMs) this.expireArrival(pid, nowMs);
    this.publishMigrations();
  }

  /** Applies one node's update, keeping at most `maxProcesses` processes of that node. */
  applyUpdate(
    node: number,
    update: ClusterUpdate,
    nowMs: number,
    maxProcesses = MAX_PROCESSES_PER_NODE,
  ): void {
    const nodeState = this.nodeStates.get(node) ?? { processes: new Map<number, Process>(), migrations: [] };
    this.nodeStates.set(node, nodeState);
    const changed = applyProcessChanges(nodeState.processes, update, maxProcesses);
    // The snapshot after a reconnect repeats journal entries that are already known.
    const entries = update.isSnapshot
      ? update.entries.filter((entry) => !this.store.hasEntry(entry))
      : update.entries;
    if (!update.isSnapshot) for (const pid of this.applyMigrations(node, entries, nowMs)) changed.add(pid);
    for (const pid of changed) this.reconcile(pid, nowMs);
    for (const count of update.idle) this.store.setIdle({ ...count, node });
    this.store.addEntries(entries, update.isSnapshot);
    if (update.migrationsChanged) nodeState.migrations = update.migrations.slice(0, MAX_MIGRATIONS_PER_NODE);
    this.publishMigrations();
  }

  private publishMigrations(): void {
    this.store.setMigrations([...this.nodeStates.values()].flatMap(({ migrations }) => migrations));
  }

  // Shows a process and its descendants on the target as soon as the home node logs the migration, which
  // happens before the target reports them. Returns their PIDs. Each row is visited only once, for
  // the latest migration that includes the row.
  private applyMigrations(home: number, entries: readonly LogEntry[], nowMs: number): number[] {
    const migrations = entries.flatMap(({ migration }) =>
      migration && homeOf(migration.pid ?? 0) === home ? [migration] : [],
    );
    if (migrations.length === 0) return [];
    const rows = indexBySelfAndParent(this.store.listedProcesses().map(([, process]) => process));
    const departed = new Set<number>();
    for (const { pid: root = 0, source, target } of migrations.reverse()) {
      const pending = [root];
      for (const parent of pending) {
        const key = rowKey(source, parent);
        for (const process of rows.get(key) ?? []) {
          const { pid = 0 } = process;
          if (departed.has(pid) || this.arriving.size >= MAX_ARRIVING) continue;
          departed.add(pid);
          pending.push(pid);
          const relocated = { ...process, node: target, nmigs: migrationCountOf(process) + 1 };
          this.arriving.set(pid, { process: relocated, untilMs: nowMs + ARRIVAL_GRACE_MS });
        }
        rows.delete(key);
      }
    }
    return [...departed];
  }

  private expireArrival(pid: number, nowMs: number): void {
    this.arriving.delete(pid);
    this.reconcile(pid, nowMs);
  }

  // Chooses the row to show for a PID. If several nodes report the process, the report with the highest
  // migration count wins.
  private reconcile(pid: number, nowMs: number): void {
    const reports = [...this.nodeStates.values()].flatMap(({ processes }) => processes.get(pid) ?? []);
    const latest = reports.reduce<Process | undefined>(
      (best, candidate) => (migrationCountOf(candidate) >= migrationCountOf(best) ? candidate : best),
      undefined,
    );
    const arriving = this.arriving.get(pid)?.process;
    const isMeasured = migrationCountOf(latest) >= migrationCountOf(arriving) && Number(latest?.demand) > 0;
    if (isMeasured) this.arriving.delete(pid);
    const process = isMeasured ? latest : (arriving ?? latest);
    if (process === undefined) this.store.removeProcess(pid);
    else this.store.setProcess(process, nowMs);
  }
}

const migrationCountOf = (process: Process | undefined): number => process?.nmigs ?? 0;

const rowKey = (node: number | undefined, pid: number | undefined): string => `${node}.${pid}`;

// Lists, for each `rowKey`, the process and its children on the same node.
function indexBySelfAndParent(processes: readonly Process[]): Map<string, Process[]> {
  const index = new Map<string, Process[]>();
  for (const process of processes) {
    for (const key of [rowKey(process.node, process.pid), rowKey(process.node, process.ppid)]) {
      const rows = index.get(key) ?? [];
      rows.push(process);
      index.set(key, rows);
    }
  }
  return index;
}

// Applies an update to one node's rows, and returns the PIDs that were added, changed or removed.
function applyProcessChanges(
  rows: Map<number, Process>,
  { isSnapshot, processes, removedPids }: ClusterUpdate,
  maxProcesses: number,
): Set<number> {
  const changed = new Set(isSnapshot ? rows.keys() : removedPids.filter((pid) => rows.has(pid)));
  for (const pid of changed) rows.delete(pid);
  for (const process of processes) {
    const { pid = 0 } = process;
    if (rows.size >= maxProcesses && !rows.has(pid)) continue;
    rows.set(pid, process);
    changed.add(pid);
  }
  return changed;
}
