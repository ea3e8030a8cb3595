// What every agent answers for the whole cluster, with root or without: who runs, what was logged, whether
// processes move by themselves.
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
import type { ClusterNode } from '../../cluster/rpc/member-names';
import type { PeerCallName, PeerReply, PeerRequest } from '../../cluster/rpc/peer-client';
import { RequestCoalescer } from '../../platform/daemon/request-coalescer';
import { filterLog, filterHistory, filterProcesses } from '../../cluster/rpc/untrusted-filter';
import type { ClusterContext } from '../../cluster/membership/cluster-context';

const LIST_TIMEOUT_MS = 2000; // who asks waits for 3 s
const SUSPECT_TIMEOUT_MS = 1000; // a node that is silent anyway is named instead of waited for
const RPC_TIMEOUT_MS = 2000;
const MAX_SPANS = 60_000; // in one answer: some megabytes

interface BroadcastResult<Reply> {
  readonly replies: readonly { readonly node: ClusterNode; readonly reply: Reply }[];
  /** Names of the nodes that did not answer. */
  readonly unreachable: string[];
}

export abstract class ClusterRequests {
  private readonly processLists = new RequestCoalescer<ProcessList>();
  private readonly histories = new RequestCoalescer<HistoryReply>();

  protected constructor(
    protected readonly context: Pick<ClusterContext, 'peers' | 'gossip' | 'journal'>,
    protected readonly balancer: Balancer,
  ) {}

  /** What this node alone answers to the same request. */
  abstract localProcesses(request: ListRequest__Output): Promise<Process[]>;

  /** The processes of all nodes, or of the one asked for, in order of PID. */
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
    const remoteResults = replies.flatMap(({ node, reply }) =>
      filterProcesses(node, reply.processes, request.pids),
    );
    const processes = dropStalePlaceholders([...local, ...remoteResults]);
    return {
      processes: processes.sort((left, right) => (left.pid ?? 0) - (right.pid ?? 0)),
      unreachable,
    };
  }

  nodes(): NodeList {
    return { nodes: this.balancer.nodes() };
  }

  localLog({ last }: LogRequest__Output): LogEntries {
    return { entries: this.context.journal.last(last) };
  }

  /** The journals of all nodes that answer, merged by time. */
  async clusterLog(request: LogRequest__Output): Promise<LogEntries> {
    const { replies } = await this.broadcast(this.reachableNodes(), 'Log', request, () => RPC_TIMEOUT_MS);
    const entries = [
      ...(this.localLog(request).entries ?? []),
      ...replies.flatMap(({ node, reply }) => filterLog(node, reply.entries)),
    ];
    return { entries: entries.sort((left, right) => Number(left.timeMs ?? 0) - Number(right.timeMs ?? 0)) };
  }

  localHistory(request: HistoryRequest__Output): HistoryReply {
    return { nodes: [this.balancer.history.query(this.context.peers.self.id, request)] };
  }

  /** The last hour of all nodes that answer. All of it is asked for, so that who asks for other minutes shares it. */
  async clusterHistory({ fromMs, toMs, ...query }: HistoryRequest__Output): Promise<HistoryReply> {
    const { nodes = [] } = await this.histories.run(JSON.stringify(query), async () => {
      const request = { ...query, fromMs: 0, toMs: 0 };
      const { replies } = await this.broadcast(
        this.reachableNodes(),
        'History',
        request,
        () => RPC_TIMEOUT_MS,
      );
      const remoteResults = replies.flatMap(({ node, reply }) => filterHistory(node, reply));
      return { nodes: [...(this.localHistory(request).nodes ?? []), ...remoteResults] };
    });
    const maxSpans = Math.floor(MAX_SPANS / nodes.length);
    return {
      nodes: nodes
        .map((node) => sliceHistory(node, { fromMs, toMs }))
        .map((node) => ({ ...node, spans: (node.spans ?? []).slice(-maxSpans) })),
    };
  }

  /** Turns automatic migration of this node on or off. */
  setLocalBalance(on: boolean): void {
    this.balancer.setBalance(on);
  }

  /** The same on all nodes; resolves with the names of those that did not answer. */
  async setClusterBalance(on: boolean): Promise<string[]> {
    const { self, otherNodes: remoteResults } = this.context.peers;
    this.setLocalBalance(on);
    if (self.owner !== undefined) return []; // machines do not take this from the agent of a user
    return (await this.broadcast(remoteResults, 'SetBalance', { on }, () => RPC_TIMEOUT_MS)).unreachable;
  }

  // An agent of a user that is away is nothing to wait for or to complain of: his tasks went with it.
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

// Its home tells of a program whose host is silent, which may answer us all the same.
function dropStalePlaceholders(processes: readonly Process[]): Process[] {
  const livePids = new Set(processes.filter(({ state }) => state !== 'F').map(({ pid }) => pid));
  return processes.filter(({ pid, state }) => state !== 'F' || !livePids.has(pid));
}
