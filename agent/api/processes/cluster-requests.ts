// The cluster-wide requests that both root and rootless agents serve: the process list, the journal, the load
// history, and the switch for automatic migration. The agent that receives such a request calls the other
// nodes and merges their replies.
import type {
  ListRequest__Output,
  LogEntries,
  LogRequest__Output,
  NodeList,
  HistoryReply,
  HistoryRequest__Output,
  Process,
  ProcessList,
} from '../../../proto';
import type { Balancer } from '../../scheduling/balancing/balancer';
import { sliceHistory } from '../../scheduling/balancing/load-history';
import { type ClusterNode } from '../../cluster/rpc/member-names';
import type { PeerCallName, PeerReply, PeerRequest } from '../../cluster/rpc/peer-client';
import { RequestCoalescer } from '../../platform/daemon/request-coalescer';
import type { ClusterContext } from '../../cluster/membership/cluster-context';

/**
 * How long a process listing waits for another node. A coalesced request can take twice as long, so the deadline
 * of the command-line client must exceed twice this value.
 */
export const LIST_TIMEOUT_MS = 2000;
// A node that the failure detector already suspects gets less time before being reported as unreachable.
const SUSPECT_TIMEOUT_MS = 1000;
const RPC_TIMEOUT_MS = 2000;
// A span is a period in which one process used CPU on one node.
const MAX_SPANS = 60_000; // per history reply, which is then a few megabytes

interface BroadcastResult<Reply> {
  readonly replies: readonly { readonly node: ClusterNode; readonly reply: Reply }[];
  /** Names of the nodes that did not answer. */
  readonly unreachable: string[];
}

/** The base class of `ProcessRequests` (root agent) and `TaskRequests` (rootless agent). */
export abstract class ClusterRequests {
  private readonly processLists = new RequestCoalescer<ProcessList>();
  private readonly histories = new RequestCoalescer<HistoryReply>();

  protected constructor(
    protected readonly context: Pick<ClusterContext, 'peers' | 'gossip' | 'journal'>,
    protected readonly balancer: Balancer,
  ) {}

  /** Returns only this node's part of the process list. */
  abstract localProcesses(request: ListRequest__Output): Promise<Process[]>;

  /** Returns the processes of all nodes, or of `request.node` if that is not 0, sorted by PID. */
  clusterProcesses(request: ListRequest__Output): Promise<ProcessList> {
    return this.processLists.run(JSON.stringify(request), () => this.collectProcesses(request));
  }

  private async collectProcesses(request: ListRequest__Output): Promise<ProcessList> {
    const isRequested = ({ id }: ClusterNode): boolean => request.node === 0 || request.node === id;
    const targets = this.reachableNodes().filter(isRequested);
    const isAlive = ({ id }: ClusterNode): boolean =>
      this.context.gossip.failureDetector.statusOf(id) === 'alive';
    const [local, { replies, unreachable }] = await Promise.all([
      isRequested(this.context.peers.self) ? this.localProcesses(request) : [],
      this.broadcast(targets, 'ListProcesses', request, (node) =>
        isAlive(node) ? LIST_TIMEOUT_MS : SUSPECT_TIMEOUT_MS,
      ),
    ]);
    const rowsOf = (isRootless: boolean): Process[] =>
      replies.flatMap(({ node, reply }) =>
        (node.owner !== undefined) === isRootless ? reply.processes : [],
      );
    const nodeRows = [...local, ...rowsOf(false)];
    const processes = dropStalePlaceholders([...nodeRows, ...dropContradicted(rowsOf(true), nodeRows)]);
    return {
      processes: processes.sort((left, right) => (left.pid ?? 0) - (right.pid ?? 0)),
      unreachable,
    };
  }

  nodes(): NodeList {
    return { nodes: this.balancer.nodes(), criuProblem: this.balancer.criuProblem };
  }

  localLog({ last, omitRoutine }: LogRequest__Output): LogEntries {
    return { entries: this.context.journal.last(last, omitRoutine) };
  }

  /** The journals of all nodes that answer, merged by time, and the names of the other nodes. */
  async clusterLog(request: LogRequest__Output): Promise<LogEntries> {
    const { replies, unreachable } = await this.broadcast(
      this.reachableNodes(),
      'Log',
      request,
      () => RPC_TIMEOUT_MS,
    );
    const entries = [
      ...(this.localLog(request).entries ?? []),
      ...replies.flatMap(({ reply }) => reply.entries),
    ];
    return {
      entries: entries.sort((left, right) => Number(left.timeMs ?? 0) - Number(right.timeMs ?? 0)),
      unreachable,
    };
  }

  localHistory(request: HistoryRequest__Output): HistoryReply {
    return { nodes: [this.balancer.history.query(this.context.peers.self.id, request)] };
  }

  /**
   * Returns the requested time range from the last hour's history of all nodes that reply. The nodes are
   * always asked for the whole hour, so that concurrent callers with different ranges can share one round of
   * calls.
   */
  async clusterHistory({ fromMs, toMs, ...query }: HistoryRequest__Output): Promise<HistoryReply> {
    const { nodes = [] } = await this.histories.run(JSON.stringify(query), async () => {
      const request = { ...query, fromMs: 0, toMs: 0 };
      const { replies } = await this.broadcast(
        this.reachableNodes(),
        'History',
        request,
        () => RPC_TIMEOUT_MS,
      );
      const remoteResults = replies.flatMap(({ reply }) => reply.nodes);
      return { nodes: [...(this.localHistory(request).nodes ?? []), ...remoteResults] };
    });
    const maxSpans = Math.floor(MAX_SPANS / nodes.length);
    return {
      nodes: nodes
        .map((node) => sliceHistory(node, { fromMs, toMs }))
        .map((node) => ({ ...node, spans: (node.spans ?? []).slice(-maxSpans) })),
    };
  }

  /** Turns automatic migration on or off on this node. */
  setLocalBalance(on: boolean): void {
    this.balancer.setBalance(on);
  }

  /**
   * Turns automatic migration on or off on all root agents. A rootless agent changes only its own setting.
   *
   * @returns the names of the nodes that did not reply
   */
  async setClusterBalance(on: boolean): Promise<string[]> {
    const { self, otherNodes } = this.context.peers;
    this.setLocalBalance(on);
    if (self.owner !== undefined) return []; // root agents reject this call from a rootless agent
    return (await this.broadcast(otherNodes, 'SetBalance', { on }, () => RPC_TIMEOUT_MS)).unreachable;
  }

  // Returns the other members, without unreachable rootless agents. An absent rootless agent is not worth a
  // timeout or a warning, because its user's tasks disappeared with the agent.
  private reachableNodes(): readonly ClusterNode[] {
    const { peers, gossip } = this.context;
    return peers.otherMembers.filter(
      ({ id, owner }) => owner === undefined || gossip.failureDetector.isReachable(id),
    );
  }

  private async broadcast<Name extends PeerCallName>(
    nodes: readonly ClusterNode[],
    name: Name,
    request: PeerRequest<Name>,
    timeoutMs: (node: ClusterNode) => number,
  ): Promise<BroadcastResult<PeerReply<Name>>> {
    const unreachable: string[] = [];
    const replies = await Promise.all(
      nodes.map(async (node) => {
        const answer = await this.context.peers.call(node.id, name, request, timeoutMs(node));
        if (!answer.ok) unreachable.push(node.name);
        return answer.ok ? [{ node, reply: answer.value }] : [];
      }),
    );
    return { replies: replies.flat(), unreachable };
  }
}

// Drops a rootless agent's row for a PID that a node reports as running. A signal to that PID would
// reach that node's process.
function dropContradicted(rows: readonly Process[], nodeRows: readonly Process[]): Process[] {
  const livePids = new Set(nodeRows.filter(({ state }) => state !== 'F').map(({ pid }) => pid));
  return rows.filter(({ pid }) => !livePids.has(pid));
}

// A home node that cannot reach the node running one of its processes lists a placeholder row with state F.
// That node may still have replied to this agent, in which case its real row replaces the placeholder.
function dropStalePlaceholders(processes: readonly Process[]): Process[] {
  const livePids = new Set(processes.filter(({ state }) => state !== 'F').map(({ pid }) => pid));
  return processes.filter(({ pid, state }) => state !== 'F' || !livePids.has(pid));
}
