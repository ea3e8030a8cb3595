// What mosmon hears from the agent: nodes, log and what computes as they change, and now and then all processes of the
// node in detail.
import { setTimeout as pause } from 'node:timers/promises';
import type {
  ClusterChange__Output as ClusterChange,
  LogEntry__Output as LogEntry,
  NodeStatus__Output as NodeStatus,
  Process__Output as Process,
} from '../../../proto';
import type { LocalAgent } from '../../in-agent/agent-client';

/** Who wants to hear. */
export interface Listener {
  onNodes(nodes: readonly NodeStatus[]): void;
  onError(message: string): void;
  onLogEntries(entries: readonly LogEntry[]): void;
  /** `processes` is undefined when the node did not answer. */
  onProcesses(nodeId: number, processes: readonly Process[] | undefined): void;
  /** The node in detail and its processes on the screen, whose reasons are wanted; undefined: none. */
  visibleDetail(): { readonly nodeId: number; readonly pids: readonly number[] } | undefined;
}

const RETRY_DELAY_MS = 1_000;
const LIST_INTERVAL_MS = 5_000;

export class ClusterWatcher {
  private readonly abort = new AbortController();
  private readonly nodes = new Map<number, NodeStatus>();
  /** Of the node in detail, as they were asked for, with what was heard since. */
  private listed: { readonly nodeId: number; readonly processes: Map<number, Process> } | undefined;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly agent: Pick<LocalAgent, 'watch' | 'listProcesses'>,
    private readonly listener: Listener,
    private readonly intervalMs: number,
  ) {}

  /** Listens until `stop`. */
  async run(): Promise<void> {
    const { signal } = this.abort;
    while (!signal.aborted) {
      const done = await this.agent.watch((change) => this.onChange(change), signal);
      if (signal.aborted) return;
      this.listener.onError(done.ok ? 'connection closed' : done.error.message);
      await this.pause(RETRY_DELAY_MS);
    }
  }

  /** Hears nothing more. */
  stop(): void {
    this.abort.abort();
    clearTimeout(this.timer);
  }

  private async pause(spanMs: number): Promise<void> {
    await pause(spanMs, undefined, { signal: this.abort.signal }).catch(() => undefined);
  }

  // The next change comes when this is over.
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
    // what was in the log before is no news
    if (!isSnapshot && entries.length > 0) this.listener.onLogEntries(entries);
    this.applyProcessChanges(processes, removedPids);
    await this.pause(this.intervalMs);
  }

  /** Asks for the processes of the node in detail, at once and from then on while there is one. */
  async pollProcesses(): Promise<void> {
    clearTimeout(this.timer);
    const detail = this.listener.visibleDetail();
    if (detail === undefined) return void (this.listed = undefined);
    const { nodeId, pids } = detail;
    // Reasons cost a look at every descriptor of a process: only those on the screen are asked for them.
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
    // those have ended, or compute no more: the next list knows
    for (const process of removedPids.flatMap((pid) => cached.get(pid) ?? []))
      cached.set(process.pid, { ...process, load: 0 });
    this.listener.onProcesses(nodeId, [...cached.values()]);
  }
}
