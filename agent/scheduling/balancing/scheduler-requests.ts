// Handles the scheduler queries that tools and peers send to a root agent. This class implements `krgadm
// why`, which explains why a process runs on its current node, and inherits the settings requests from
// `SettingsRequests`.
import { homeNode, homeOf, isClusterPid, parseAlias, type Result, type WhyReply } from '../../../proto';
import { intersectNodeSets, formatNodeSets } from '../../../proto/node-sets';
import { refusal, refuse } from '../../../proto/errors';
import { formatMs } from '../../../scheduler/state/format';
import type { RootAgentContext } from '../../root-context';
import type { Balancer } from './balancer';
import { HOME_GPU_REASON } from '../../migration/trees/home-gpu';
import type { CapabilityStore } from '../../migration/trees/capability-store';
import { clusterVisiblePid } from '../../migration/trees/process-relations';
import { ThreadResolver } from '../../migration/trees/thread-resolver';
import { isHidden, type NodeProcess } from '../../platform/linux/process-table';
import { toRefusalMessage } from '../../cluster/rpc/peer-client';
import { describeMissingFeatures, localCpuFeatures } from '../../platform/linux/cpu-features';
import { encodeCodeMappings, requiredCpuFeatures } from '../../migration/source/required-cpu-features';
import { readMaps } from '../../migration/preflight/tree-facts';
import { SettingsRequests } from './settings-requests';

type Dependencies = Pick<
  RootAgentContext,
  | 'cgroups'
  | 'config'
  | 'files'
  | 'gossip'
  | 'gpus'
  | 'guestNamespace'
  | 'guests'
  | 'journal'
  | 'peers'
  | 'remoteTrees'
  | 'table'
  | 'taskHost'
  | 'tasks'
>;

const RPC_TIMEOUT_MS = 2000;

export class SchedulerRequests extends SettingsRequests {
  constructor(
    private readonly agent: Dependencies,
    balancer: Balancer,
    private readonly capabilities: CapabilityStore,
    private readonly workstation: { explain(process: NodeProcess): string[] },
    private readonly queueReasonOf: (process: NodeProcess) => string | undefined,
  ) {
    super(agent, balancer);
  }

  /** Returns the explanation for a process anywhere in the cluster, from the node where the process runs. */
  async explain(pid: number): Promise<WhyReply> {
    const reply = await this.explainViaHome(pid);
    if (reply.refusal?.kind !== 'not-found') return reply;
    const [search] = await new ThreadResolver(this.agent).resolveInCluster([pid]);
    if (search?.ok === false) return { refusal: toRefusalMessage(search.error) };
    const found = search?.value;
    if (found?.pid !== pid) return reply;
    return this.explainOnNode(found.node, pid);
  }

  // Locates the process through its home node, which the PID encodes. That lookup fails for a process that
  // was forked inside a guest and then migrated with the guest.
  private async explainViaHome(pid: number): Promise<WhyReply> {
    const rootlessHome = this.agent.peers.members.find(
      ({ id, owner }) => owner !== undefined && id === homeOf(pid),
    );
    // A rootless agent knows where its tasks run, and forwards the request.
    if (rootlessHome !== undefined) return this.requestExplanation(rootlessHome.id, pid);
    if (this.agent.remoteTrees.findByProcess(pid)?.describeOutage() !== undefined)
      return this.explainLocal(pid);
    const location = await this.locate(pid);
    if (!location.ok) return { refusal: toRefusalMessage(location.error) };
    const reply = await this.explainOnNode(location.value, pid);
    if (reply.refusal?.kind !== 'unreachable') return reply;
    const homeReply = await this.explainOnNode(homeNode(pid) ?? location.value, pid);
    return homeReply.reasons === undefined || homeReply.reasons.length === 0 ? reply : homeReply;
  }

  private explainOnNode(node: number, pid: number): Promise<WhyReply> {
    return node === this.agent.peers.self.id ? this.explainLocal(pid) : this.requestExplanation(node, pid);
  }

  private async requestExplanation(node: number, pid: number): Promise<WhyReply> {
    const { peers } = this.agent;
    const response = await peers.call(node, 'Why', { pid }, RPC_TIMEOUT_MS);
    return response.ok ? { ...response.value } : { refusal: toRefusalMessage(response.error) };
  }

  private async locate(pid: number): Promise<Result<number>> {
    const { peers } = this.agent;
    const home = parseAlias(pid)?.node ?? homeNode(pid) ?? this.nodeOfPreexisting(pid);
    if (home === undefined || !peers.nodes.some(({ id }) => id === home))
      return refuse('pid-outside-cluster', { pid });
    this.agent.table.refreshChanged();
    const taskNode = this.agent.tasks.nodeOf(pid);
    if (taskNode !== undefined) return { ok: true, value: taskNode };
    if (home === peers.self.id && this.findProcess(pid) !== undefined) return { ok: true, value: home };
    if (this.agent.guests.get(pid) !== undefined) return { ok: true, value: peers.self.id };
    const where = await peers.call(home, 'Locate', { pid }, RPC_TIMEOUT_MS);
    if (!where.ok) return where;
    return { ok: true, value: where.value.node === 0 ? home : where.value.node };
  }

  // Handles a process that started before krg, whose PID encodes no home node. Returns this node's ID if such
  // a process exists here.
  private nodeOfPreexisting(pid: number): number | undefined {
    this.agent.table.refreshChanged();
    return this.findProcess(pid) === undefined && !this.isKrgProcess(pid)
      ? undefined
      : this.agent.peers.self.id;
  }

  private isKrgProcess(pid: number): boolean {
    const process = this.agent.table.byOuterPid(parseAlias(pid)?.pid ?? pid);
    return process !== undefined && isHidden(process);
  }

  /**
   * Returns the explanation for a process that runs on this node. Also covers a task whose home is this node,
   * wherever the task runs, because rootless agents send their queries to the task's home.
   */
  async explainLocal(pid: number): Promise<WhyReply> {
    const { agent } = this;
    if (agent.taskHost.isRunning(pid))
      return { reasons: [...this.balancer.explain(pid), ...this.describeRejections(pid)] };
    const node = agent.tasks.nodeOf(pid);
    if (node !== undefined && node !== agent.peers.self.id) return this.requestExplanation(node, pid);
    if (agent.taskHost.isExpecting(pid) || node !== undefined)
      return { reasons: [`${pid} is migrating to ${agent.peers.self.name}`] };
    agent.table.refreshChanged();
    const process = this.findProcess(pid);
    if (process === undefined) return this.explainMissing(pid);
    const queueReason = this.queueReasonOf(process);
    if (queueReason !== undefined) return { reasons: [`${pid} is ${queueReason}`] };
    return {
      reasons: [
        ...(this.describeUnbalanced(process) ?? [...this.balancer.explain(pid), this.describeRule(process)]),
        ...this.describeFilesAndNetwork(pid),
        ...(await this.describeCpuMismatch(process)),
        ...this.describeGpus(process),
        ...this.describeNodeSets(process),
        ...this.workstation.explain(process),
        ...this.describeRejections(pid),
      ],
    };
  }

  private explainMissing(pid: number): WhyReply {
    const { remoteTrees, peers } = this.agent;
    const lost = remoteTrees.findByProcess(pid);
    const outage = lost?.describeOutage();
    if (outage !== undefined) return { reasons: [`${pid} (${lost?.record.comm ?? ''}): ${outage}`] };
    const code = this.isKrgProcess(pid) ? 'krg-process-not-scheduled' : 'pid-not-found-on-node';
    return { refusal: toRefusalMessage(refusal(code, { pid, node: peers.self.name })) };
  }

  // Describes which node's files and network a guest uses.
  private describeFilesAndNetwork(pid: number): string[] {
    const { guests, peers } = this.agent;
    const guest = guests.get(pid)?.record;
    if (guest === undefined) return [];
    const { sandbox, filesNode = guest.home } = guest;
    const files = peers.name(sandbox?.hasFiles === true ? filesNode : peers.self.id);
    const network = peers.name(sandbox?.hasNetwork === true ? filesNode : peers.self.id);
    return [
      files === network
        ? `The process uses the files and network of ${files}`
        : `The process uses the files of ${files} and the network of ${network}`,
    ];
  }

  private describeGpus(process: NodeProcess): string[] {
    const { gpus, peers, table } = this.agent;
    const devices = gpus.heldBy(process.pid).map(({ device }) => device);
    if (devices.length > 0)
      return [`The process holds ${devices.join(', ')} of ${peers.self.name}, and stays there`];
    return this.capabilities.mightUseHomeGpu(table.treeOf(process))
      ? [`The process does not leave automatically: ${HOME_GPU_REASON}`]
      : [];
  }

  private describeNodeSets(process: NodeProcess): string[] {
    const sets = intersectNodeSets(
      this.agent.table.treeOf(process).map((treeProcess) => this.capabilities.nodeSets(treeProcess)),
    );
    const description = formatNodeSets(sets, (id) => this.agent.peers.name(id));
    return description === undefined ? [] : [`The user of the process ${description}`];
  }

  private describeRejections(pid: number): string[] {
    const nowMs = Date.now();
    return this.balancer.reservations.rejections.get(pid).map(({ node, reason, timeMs, wasAttempted }) => {
      const ago = `${formatMs(nowMs - timeMs)} ago`;
      return wasAttempted === true
        ? `A migration to ${node} failed ${ago}: ${reason}`
        : `${node} rejected the process ${ago}: ${reason}`;
    });
  }

  private findProcess(pid: number): NodeProcess | undefined {
    const alias = parseAlias(pid);
    const process =
      alias === undefined ? this.agent.table.byPid(pid) : this.agent.table.byOuterPid(alias.pid);
    return process?.kind === 'local' || process?.kind === 'guest' ? process : undefined;
  }

  // A guest that has executed a program or loaded code here may depend on CPU features that the home node
  // lacks.
  private async describeCpuMismatch(process: NodeProcess): Promise<string[]> {
    const { guests, files, peers, table } = this.agent;
    const guest = guests.get(process.pid)?.record;
    const homeFeatures = guest === undefined ? [] : this.balancer.featuresOf(guest.home);
    if (guest === undefined || homeFeatures.length === 0) return [];
    const processes = table.treeOf(process);
    const found = await readMaps(files, processes, { kind: 'root' }).catch(() => undefined);
    if (found === undefined) return []; // too many mappings for the main thread
    const code = encodeCodeMappings(found.maps);
    const lacking = describeMissingFeatures(
      requiredCpuFeatures({ processes, code }, guest, localCpuFeatures()),
      homeFeatures,
    );
    return lacking === undefined
      ? []
      : [
          `The process cannot return home: it has executed a program or loaded code on this node, and ${peers.name(guest.home)}'s ${lacking}`,
        ];
  }

  // Explains why the balancer does not consider the process on its own. Returns undefined for an ordinary
  // migration candidate.
  private describeUnbalanced(process: NodeProcess): string[] | undefined {
    const { self } = this.agent.peers;
    const subject = `${clusterVisiblePid(this.agent, process)} (${process.stat.comm}) is on ${self.name}`;
    const home = this.agent.guests.awaitedHome(process.outerPid);
    if (home !== undefined)
      return [`${subject} and is frozen until its home node ${this.agent.peers.name(home)} responds`];
    if (!isClusterPid(process.pid))
      return [
        `${subject}, where its PID is ${process.outerPid}: it started before krg, so its PID is not unique in the cluster and it cannot migrate`,
      ];
    const guest = this.agent.guests.ofCgroup(this.agent.cgroups.nameOf(process.outerPid));
    // A negative generation marks processes that a departed guest left behind, which no longer belong to the
    // guest's tree.
    const isDescendant =
      guest !== undefined && guest.record.generation >= 0 && guest.record.pid !== process.pid;
    if (process.kind === 'guest' && isDescendant)
      return [
        `${subject}: it belongs to the process tree of ${guest.record.pid} and migrates with the tree`,
        ...this.balancer.explain(guest.record.pid),
      ];
    const { mayMigrate, reason } = this.capabilities.migrationRule(process);
    return mayMigrate
      ? undefined
      : [
          `${subject}: ${reason}, so it does not migrate automatically; grant CAN_MIGRATE with krgrun or krgcapset`,
        ];
  }

  private describeRule(process: NodeProcess): string {
    return `Automatic migration rule: ${this.capabilities.migrationRule(process).reason}`;
  }
}
