// What tools and other nodes ask of an agent without root (user-agent.ts), which knows no processes but tasks.
// Each is asked about at its home.
import { constants } from 'node:os';
import {
  homeNode,
  parseAlias,
  legacyRefuse,
  type ActReply,
  type ActRequest__Output,
  type ActResult,
  type ActTarget__Output,
  type ListRequest__Output,
  type MigrateReply,
  type MigrateRequest__Output,
  type Process,
  type ProcessList,
  type WhyReply,
} from '../../proto';
import type { Balancer } from '../balancing/balancer';
import type { HomeTasks } from '../tasks/home-tasks';
import { leastBurdened } from '../balancing/balancer';
import type { Peers } from '../cluster/peers';
import { toMessage } from '../cluster/peer-client';
import { awaitTask, awaitAt, type AwaitAnswer, type AwaitCall } from './waits';
import { ClusterRequests } from './cluster-requests';
import type { ClusterAgent } from '../membership/cluster-agent';

const ASK_LIMIT_MS = 1000; // a node that does not answer in a second is named instead of waited for
const MIGRATE_LIMIT_MS = 600_000;
const { ESRCH } = constants.errno;

export class TaskRequests extends ClusterRequests {
  constructor(
    member: Pick<ClusterAgent, 'peers' | 'gossip' | 'journal'>,
    balancer: Balancer,
    private readonly tasks: HomeTasks,
  ) {
    super(member, balancer);
  }

  /** Those whose home is here. */
  override async ownProcesses({ pids, node }: ListRequest__Output): Promise<Process[]> {
    return this.tasks
      .list(pids.map((pid) => this.named(pid)))
      .filter((task) => node === 0 || node === task.node);
  }

  /** Those of all nodes, in order of PID; it is their homes that know who runs on the node asked for. */
  override async clusterProcesses(request: ListRequest__Output): Promise<ProcessList> {
    const pids = request.pids.map((pid) => this.named(pid));
    const { processes = [], ...list } = await super.clusterProcesses({ ...request, pids, node: 0 });
    return {
      ...list,
      processes: processes.filter(({ node }) => request.node === 0 || request.node === node),
    };
  }

  /** Moves a task, through its home. */
  async migrate(request: MigrateRequest__Output): Promise<MigrateReply> {
    const { peers } = this.member;
    const pid = this.named(request.pid);
    const home = this.homeOf(pid);
    if (home === undefined)
      return { refusal: toMessage(legacyRefuse('not-found', `there is no task ${request.pid}`).error) };
    if (home === peers.self.id) {
      const target = await this.targetOf(request.target);
      return target.ok
        ? this.tasks.move(pid, target.value, request.reason, request.limitRunnable)
        : { refusal: toMessage(target.error) };
    }
    const answer = await peers.ask(home, 'Migrate', { ...request, pid }, MIGRATE_LIMIT_MS);
    return answer.ok ? { ...answer.value } : { refusal: toMessage(answer.error) };
  }

  private async targetOf(target: string): Promise<ReturnType<Peers['find']>> {
    const { peers } = this.member;
    if (target === 'home') return { ok: true, value: peers.self };
    if (target !== 'balance') return peers.findMember(target);
    return peers.findMember(String(leastBurdened(this.balancer, () => true) ?? peers.self.id));
  }

  /** Answers when a task has ended, with its status. */
  await(call: AwaitCall, answer: AwaitAnswer): void {
    const { peers } = this.member;
    const pid = this.named(call.request.pid);
    const home = this.homeOf(pid);
    if (home === undefined || home === peers.self.id) awaitTask(this.tasks, pid, call, answer);
    else awaitAt(peers, home, pid, null, call, answer);
  }

  /** Signals tasks: each krgrun gets the signal, and passes it on. */
  async act(request: ActRequest__Output): Promise<ActReply> {
    const results = await Promise.all(
      request.targets.map(async (target): Promise<ActResult> => {
        if (request.act !== 'kill' || target.kind !== 'process')
          return { sentence: 'an agent of a user (krgd --user) signals single tasks and does nothing else' };
        const pid = this.named(target.id);
        const home = this.homeOf(pid);
        if (home === undefined) return { errno: ESRCH };
        return home === this.member.peers.self.id
          ? this.signal(pid, request.value)
          : this.signalAt(home, request, { ...target, id: pid });
      }),
    );
    return { results };
  }

  private signal(pid: number, signal: number): ActResult {
    const hostPid = this.tasks.hostPid(pid);
    if (hostPid === undefined) return { errno: ESRCH };
    try {
      process.kill(hostPid, signal);
      return { errno: 0 };
    } catch (error) {
      return { errno: Math.abs((error as NodeJS.ErrnoException).errno ?? ESRCH) };
    }
  }

  private async signalAt(
    node: number,
    request: ActRequest__Output,
    target: ActTarget__Output,
  ): Promise<ActResult> {
    const { peers } = this.member;
    const answer = await peers.ask(node, 'Act', { ...request, targets: [target] }, ASK_LIMIT_MS);
    return answer.ok ? (answer.value.results[0] ?? { errno: ESRCH }) : { sentence: answer.error.sentence };
  }

  /** Why a task is where it is, from the node where it runs; its home knows which that is. */
  async why(shown: number): Promise<WhyReply> {
    const { peers } = this.member;
    const pid = this.named(shown);
    const home = this.homeOf(pid);
    const nobody = { refusal: toMessage(legacyRefuse('not-found', `there is no task ${shown}`).error) };
    if (home === undefined) return nobody;
    const node = home === peers.self.id ? this.tasks.nodeOf(pid) : home;
    if (node === undefined) return nobody;
    if (node === peers.self.id) return this.ownWhy(pid);
    const answer = await peers.ask(node, 'Why', { pid }, ASK_LIMIT_MS);
    return answer.ok ? { ...answer.value } : { refusal: toMessage(answer.error) };
  }

  /** The same of one that runs here; of one of this home that does not, from where it does. */
  ownWhy(pid: number): WhyReply | Promise<WhyReply> {
    const { peers } = this.member;
    const node = this.tasks.nodeOf(pid);
    return node === undefined || node === peers.self.id
      ? { sentences: this.balancer.why(pid) }
      : this.why(pid);
  }

  // A number as the kernel here knows it is a task of this node, if there is one.
  private named(pid: number): number {
    return parseAlias(pid) === undefined && this.tasks.hostPid(this.tasks.shown(pid)) !== undefined
      ? this.tasks.shown(pid)
      : pid;
  }

  private homeOf(pid: number): number | undefined {
    const { self, members } = this.member.peers;
    const home = parseAlias(pid)?.node ?? homeNode(pid) ?? self.id;
    return members.some(({ id }) => id === home) ? home : undefined;
  }
}
