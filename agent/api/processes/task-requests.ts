// What tools and other nodes ask of an agent without root (user-agent.ts), which knows no processes but tasks.
// Each is asked about at its home.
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

const RPC_TIMEOUT_MS = 1000; // a node that does not answer in a second is named instead of waited for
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

  /** Those whose home is here. */
  override async localProcesses({ pids, node }: ListRequest__Output): Promise<Process[]> {
    return this.tasks
      .list(pids.map((pid) => this.toClusterPid(pid)))
      .filter((task) => node === 0 || node === task.node);
  }

  /** Those of all nodes, in order of PID; it is their homes that know who runs on the node asked for. */
  override async clusterProcesses(request: ListRequest__Output): Promise<ProcessList> {
    const pids = request.pids.map((pid) => this.toClusterPid(pid));
    const { processes = [], ...list } = await super.clusterProcesses({ ...request, pids, node: 0 });
    return {
      ...list,
      processes: processes.filter(({ node }) => request.node === 0 || request.node === node),
    };
  }

  /** Moves a task, through its home. */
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

  /** Answers when a task has ended, with its status. */
  waitForExit(call: AwaitCall, respond: AwaitCallback): void {
    const { peers } = this.context;
    const pid = this.toClusterPid(call.request.pid);
    const home = this.homeOf(pid);
    if (home === undefined || home === peers.self.id) awaitTask(this.tasks, pid, call, respond);
    else awaitOnNode(peers, home, pid, null, call, respond);
  }

  /** Signals tasks: each krgrun gets the signal, and passes it on. */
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

  /** Why a task is where it is, from the node where it runs; its home knows which that is. */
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

  /** The same of one that runs here; of one of this home that does not, from where it does. */
  explainLocalPlacement(pid: number): WhyReply | Promise<WhyReply> {
    const { peers } = this.context;
    const node = this.tasks.nodeOf(pid);
    return node === undefined || node === peers.self.id
      ? { reasons: this.balancer.explain(pid) }
      : this.explainPlacement(pid);
  }

  // A number as the kernel here knows it is a task of this node, if there is one.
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
