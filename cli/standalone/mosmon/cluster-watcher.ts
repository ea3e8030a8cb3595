// Feeds mosmon, the terminal load monitor, with data from the local agent. A subscription delivers changes to
// nodes, log entries and busy processes. While the user views one node in detail, the watcher also polls that
// node's full process list.
import { setTimeout as pause } from 'node:timers/promises';
import type {
  ClusterChange__Output as ClusterChange,
  LogEntry__Output as LogEntry,
  NodeStatus__Output as NodeStatus,
  Process__Output as Process,
} from '../../../proto';
import type { LocalAgent } from '../../in-agent/agent-client';

/** Receives the watcher's updates. */
export interface Listener {
  onNodes(nodes: readonly NodeStatus[]): void;
  onError(message: string): void;
  onLogEntries(entries: readonly LogEntry[]): void;
  /** `processes` is undefined if the node did not respond. */
  onProcesses(nodeId: number, processes: readonly Process[] | undefined): void;
  /**
   * Returns the node in the detail view and the PIDs on the screen, or undefined if the detail view is
   * closed. The watcher fetches the reasons that prevent migration only for these PIDs.
   */
  visibleDetail(): { readonly nodeId: number; readonly pids: readonly number[] } | undefined;
}

const RETRY_DELAY_MS = 1_000;
const LIST_INTERVAL_MS = 5_000;

/** Watches the cluster through the agent, and reports to a `Listener` at most one change per `intervalMs`. */
export class ClusterWatcher {
  private readonly abort = new AbortController();
  private readonly nodes = new Map<number, NodeStatus>();
  /** The last polled process list of the node in the detail view, updated with the changes received since. */
  private listed: { readonly nodeId: number; readonly processes: Map<number, Process> } | undefined;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly agent: Pick<LocalAgent, 'watch' | 'listProcesses'>,
    private readonly listener: Listener,
    private readonly intervalMs: number,
  ) {}

  /** Watches until `stop` is called, and resubscribes whenever the connection ends. */
  async run(): Promise<void> {
    const { signal } = this.abort;
    while (!signal.aborted) {
      const done = await this.agent.watch((change) => this.onChange(change), signal);
      if (signal.aborted) return;
      this.listener.onError(done.ok ? 'connection closed' : done.error.message);
      await this.pause(RETRY_DELAY_MS);
    }
  }

  /** Ends the subscription and the polling. */
  stop(): void {
    this.abort.abort();
    clearTimeout(this.timer);
  }

  private async pause(spanMs: number): Promise<void> {
    await pause(spanMs, undefined, { signal: this.abort.signal }).catch(() => undefined);
  }

  // Handles one change and then pauses. The next change is requested only after this method resolves, which
  // limits the update rate.
  private async onChange({
    isSnapshot,
    nodes,
    removedNodes,
    processes,
    removedPids,
    entries,
  }: ClusterChange): Promise<void> {
    if (isSnapshot) this.nodes.clear();
    for (const id of removedNodes) this.nodes.delete(id);
    for (const node of nodes) this.nodes.set(node.id, node);
    this.listener.onNodes([...this.nodes.values()]);
    // A snapshot contains old log entries, which must not be shown as new events.
    if (!isSnapshot && entries.length > 0) this.listener.onLogEntries(entries);
    this.applyProcessChanges(processes, removedPids);
    await this.pause(this.intervalMs);
  }

  /**
   * Fetches the processes of the node in the detail view immediately, and then periodically while that view
   * is open.
   */
  async pollProcesses(): Promise<void> {
    clearTimeout(this.timer);
    const detail = this.listener.visibleDetail();
    if (detail === undefined) return void (this.listed = undefined);
    const { nodeId, pids } = detail;
    // Finding out why a process cannot migrate means inspecting all its descriptors, so request the reasons
    // only for the processes on the screen.
    const [list, reasons] = await Promise.all([
      this.agent.listProcesses({ pids: [], withReasons: false, node: nodeId }),
      pids.length === 0
        ? undefined
        : this.agent.listProcesses({ pids: [...pids], withReasons: true, node: nodeId }),
    ]);
    if (this.abort.signal.aborted || this.listener.visibleDetail()?.nodeId !== nodeId) return;
    clearTimeout(this.timer);
    this.timer = setTimeout(() => void this.pollProcesses(), LIST_INTERVAL_MS);
    if (!list.ok || list.value.unreachable.length > 0) {
      this.listed = undefined;
      return this.listener.onProcesses(nodeId, undefined);
    }
    const explained = new Map(
      reasons?.ok === true ? reasons.value.processes.map((process) => [process.pid, process]) : [],
    );
    const processes = list.value.processes.map((process) => explained.get(process.pid) ?? process);
    this.listed = { nodeId, processes: new Map(processes.map((process) => [process.pid, process])) };
    this.listener.onProcesses(nodeId, processes);
  }

  private applyProcessChanges(processes: readonly Process[], removedPids: readonly number[]): void {
    const { nodeId, processes: cached } = this.listed ?? {};
    if (nodeId === undefined || cached === undefined || this.listener.visibleDetail()?.nodeId !== nodeId)
      return;
    for (const process of processes) {
      const { pid, node, load, state, rssBytes } = process;
      if (node === nodeId) cached.set(pid, { ...(cached.get(pid) ?? process), load, state, rssBytes });
      else cached.delete(pid);
    }
    // A removed PID has either exited or become idle. Show zero load until the next full list tells which.
    for (const process of removedPids.flatMap((pid) => cached.get(pid) ?? []))
      cached.set(process.pid, { ...process, load: 0 });
    this.listener.onProcesses(nodeId, [...cached.values()]);
  }
}
