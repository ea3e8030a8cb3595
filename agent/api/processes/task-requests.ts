// Serves the requests that command-line tools and other nodes send to a rootless agent (rootless-agent.ts). A
// rootless agent manages only tasks: JavaScript programs that migrate without CRIU. A request about a task is
// forwarded to the task's home node, where the krgrun process that started the task represents the task.
import { constants } from 'node:os';
import {
  homeNode,
  parseAlias,
  refuse,
  type ControlReply,
  type ControlRequest__Output,
  type ControlResult,
  type ControlTarget__Output,
  type ListRequest__Output,
  type MigrateReply,
  type MigrateRequest__Output,
  type Process,
  type ProcessList,
  type WhyReply,
} from '../../../proto';
import type { Balancer } from '../../scheduling/balancing/balancer';
import type { HomeTasks } from '../../migration/tasks/home-tasks';
import { findLeastLoadedNode } from '../../scheduling/balancing/balancer';
import type { Peers } from '../../cluster/rpc/peers';
import { toRefusalMessage } from '../../cluster/rpc/peer-client';
import { awaitTask, awaitOnNode, type AwaitCallback, type AwaitCall } from './waits';
import { ClusterRequests } from './cluster-requests';
import type { ClusterContext } from '../../cluster/membership/cluster-context';

const RPC_TIMEOUT_MS = 1000; // a slower node is reported as unreachable
const MIGRATE_TIMEOUT_MS = 600_000;
const { ESRCH } = constants.errno;

export class TaskRequests extends ClusterRequests {
  constructor(
    context: Pick<ClusterContext, 'peers' | 'gossip' | 'journal'>,
    balancer: Balancer,
    private readonly tasks: HomeTasks,
  ) {
    super(context, balancer);
  }

  /** Lists the tasks whose home is this node. */
  override async localProcesses({ pids, node }: ListRequest__Output): Promise<Process[]> {
    return this.tasks
      .list(pids.map((pid) => this.toClusterPid(pid)))
      .filter((task) => node === 0 || node === task.node);
  }

  /**
   * Lists the tasks of the cluster, sorted by PID. All nodes are queried even if the request names one node,
   * because only the home nodes know which tasks run there.
   */
  override async clusterProcesses(request: ListRequest__Output): Promise<ProcessList> {
    const pids = request.pids.map((pid) => this.toClusterPid(pid));
    const { processes = [], ...list } = await super.clusterProcesses({ ...request, pids, node: 0 });
    return {
      ...list,
      processes: processes.filter(({ node }) => request.node === 0 || request.node === node),
    };
  }

  /** Migrates a task. The task's home node performs the migration. */
  async migrate(request: MigrateRequest__Output): Promise<MigrateReply> {
    const { peers } = this.context;
    const pid = this.toClusterPid(request.pid);
    const home = this.homeOf(pid);
    if (home === undefined)
      return {
        refusal: toRefusalMessage(refuse('task-not-found', { pid: request.pid }).error),
      };
    if (home === peers.self.id) {
      const target = await this.resolveTarget(request.target);
      return target.ok
        ? this.tasks.migrate(pid, target.value, request.reason, request.limitRunnable)
        : { refusal: toRefusalMessage(target.error) };
    }
    const answer = await peers.call(home, 'Migrate', { ...request, pid }, MIGRATE_TIMEOUT_MS);
    return answer.ok ? { ...answer.value } : { refusal: toRefusalMessage(answer.error) };
  }

  private async resolveTarget(target: string): Promise<ReturnType<Peers['find']>> {
    const { peers } = this.context;
    if (target === 'home') return { ok: true, value: peers.self };
    if (target !== 'balance') return peers.findMember(target);
    return peers.findMember(String(findLeastLoadedNode(this.balancer, () => true) ?? peers.self.id));
  }

  /** Replies with a task's exit status once the task has ended. */
  waitForExit(call: AwaitCall, respond: AwaitCallback): void {
    const { peers } = this.context;
    const pid = this.toClusterPid(call.request.pid);
    const home = this.homeOf(pid);
    if (home === undefined || home === peers.self.id) awaitTask(this.tasks, pid, call, respond);
    else awaitOnNode(peers, home, pid, null, call, (reply) => respond(null, reply));
  }

  /**
   * Signals tasks. The signal is sent to each task's krgrun process, which forwards the signal to the task.
   */
  async act(request: ControlRequest__Output): Promise<ControlReply> {
    const results = await Promise.all(
      request.targets.map(async (target): Promise<ControlResult> => {
        if (request.action !== 'kill' || target.kind !== 'process')
          return { message: 'a rootless agent (krgd --user) can only signal individual tasks' };
        const pid = this.toClusterPid(target.id);
        const home = this.homeOf(pid);
        if (home === undefined) return { errno: ESRCH };
        return home === this.context.peers.self.id
          ? this.signalLocal(pid, request.value)
          : this.signalOnNode(home, request, { ...target, id: pid });
      }),
    );
    return { results };
  }

  private signalLocal(pid: number, signalNumber: number): ControlResult {
    const outerPid = this.tasks.outerPid(pid);
    if (outerPid === undefined) return { errno: ESRCH };
    try {
      process.kill(outerPid, signalNumber);
      return { errno: 0 };
    } catch (error) {
      return { errno: Math.abs((error as NodeJS.ErrnoException).errno ?? ESRCH) };
    }
  }

  private async signalOnNode(
    node: number,
    request: ControlRequest__Output,
    target: ControlTarget__Output,
  ): Promise<ControlResult> {
    const { peers } = this.context;
    const answer = await peers.call(node, 'Control', { ...request, targets: [target] }, RPC_TIMEOUT_MS);
    return answer.ok ? (answer.value.results[0] ?? { errno: ESRCH }) : { message: answer.error.message };
  }

  /**
   * Explains why a task runs on its current node. The request goes to the task's home node, which forwards
   * the request to the node that runs the task.
   */
  async explainPlacement(requestedPid: number): Promise<WhyReply> {
    const { peers } = this.context;
    const pid = this.toClusterPid(requestedPid);
    const home = this.homeOf(pid);
    const notFound = {
      refusal: toRefusalMessage(refuse('task-not-found', { pid: requestedPid }).error),
    };
    if (home === undefined) return notFound;
    const node = home === peers.self.id ? this.tasks.nodeOf(pid) : home;
    if (node === undefined) return notFound;
    if (node === peers.self.id) return this.explainLocalPlacement(pid);
    const answer = await peers.call(node, 'Why', { pid }, RPC_TIMEOUT_MS);
    return answer.ok ? { ...answer.value } : { refusal: toRefusalMessage(answer.error) };
  }

  /**
   * Explains the placement of a task that runs here. For a task of this home node that runs elsewhere,
   * queries that other node.
   */
  explainLocalPlacement(pid: number): WhyReply | Promise<WhyReply> {
    const { peers } = this.context;
    const node = this.tasks.nodeOf(pid);
    return node === undefined || node === peers.self.id
      ? { reasons: this.balancer.explain(pid) }
      : this.explainPlacement(pid);
  }

  // Translates the kernel PID of a local task into its cluster-wide PID. Other PIDs are returned unchanged.
  private toClusterPid(pid: number): number {
    return parseAlias(pid) === undefined && this.tasks.outerPid(this.tasks.clusterPid(pid)) !== undefined
      ? this.tasks.clusterPid(pid)
      : pid;
  }

  private homeOf(pid: number): number | undefined {
    const { self, members } = this.context.peers;
    const home = parseAlias(pid)?.node ?? homeNode(pid) ?? self.id;
    return members.some(({ id }) => id === home) ? home : undefined;
  }
}
