// Runs the pure scheduler (scheduler/scheduler.ts) inside each agent. The balancer feeds load samples, gossip
// and migration events to the scheduler, executes the resulting decisions, and keeps the latest load report
// of every node.
//
// The scheduler decides which running processes migrate, and on which node a new program starts
// (*placement*). See docs/design/scheduler.md.
import type { MemberStatus } from '../../cluster/swim/messages';
import type { GossipMessage__Output, NodeStatus, Refusal, TaskStart__Output } from '../../../proto';
import type { NodeResources } from '../../../proto/node-resources';
import { acceptArrival } from '../../../scheduler/rules/admission';
import type { Admission } from '../../../scheduler/load-exchange/types';
import { AGENT_GOSSIP } from '../../../scheduler/config/config';
import type { SchedulerEvent } from '../../../scheduler/state/events';
import type { Decision, MigrateDecision, PlacedDecision } from '../../../scheduler/state/decisions';
import type { PlacementSpec } from '../../../scheduler/state/requests';
import { findUnnoticedExits } from '../../../scheduler/rules/exited-processes';
import { isClusterIdle } from '../../../scheduler/state/idle-cluster';
import { INITIAL_PACE, paceAfter, samplesQuickly } from '../../../scheduler/load/sampling-pace';
import { step } from '../../../scheduler/scheduler';
import { advertisedAdmission, createScheduler, type SchedulerState } from '../../../scheduler/state/state';
import { explainPlacement } from '../../../scheduler/explain';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import { findOneWayNodes } from '../../migration/source/required-cpu-features';
import { every } from '../../platform/daemon/ticker';
import { ClusterLoad, type GpuCounts } from './cluster-load';
import { UserPresence } from '../../platform/linux/user-presence';
import { readMemory, readMemoryPressure } from '../../platform/linux/proc/machine';
import { LoadHistory, type ActiveProcess } from './load-history';
import { ReservationRpc } from './reservation-rpc';
import type { SchedulerSettings } from './scheduler-settings';
import { filterLoadReports } from '../../cluster/rpc/rootless-filter';
import type { Workload } from './workload';

type Dependencies = Pick<
  ClusterContext,
  'config' | 'epoch' | 'failpoints' | 'gossip' | 'identity' | 'journal' | 'log' | 'peers' | 'roster'
>;

const MAX_SAMPLING_CPU_SHARE = 0.05; // fraction of one CPU
// The minimum interval between two samples, as a multiple of the earlier sample's CPU time. Tens of thousands of active
// processes would otherwise keep the main thread busy all the time.
const MIN_SAMPLE_SPACING = 8;

type MigrationExecutor = (decision: MigrateDecision) => Promise<void>;

export class Balancer {
  private state: SchedulerState;
  private readonly clusterLoad: ClusterLoad;
  /** The reservation and work-stealing RPCs between this scheduler and its peers. */
  readonly reservations: ReservationRpc;
  readonly history = new LoadHistory();
  /** Why this node cannot use CRIU, for display. Empty if no problem is known. */
  criuProblem = '';
  /** Returns the memory that arriving guests may still take, if a cap applies. Set by the workstation. */
  admissibleGuestBytes = (): number | undefined => undefined;
  private stopSampling: () => void = () => undefined;
  private earliestSampleMs = 0;
  private pace = INITIAL_PACE;
  private loads = new Map<number, number>();
  readonly userPresence: UserPresence;
  private readonly pendingPlacements = new Map<number, (placement: PlacedDecision) => void>();
  private lastPlacementId = 0;
  private isWaitingForMinNodes: boolean; // balancing starts once `balance.nbmin` nodes are online
  /** Returns the number of jobs that wait in this node's queue. Set by the root agent. */
  countQueuedJobs = (): number => 0;

  constructor(
    private readonly agent: Dependencies,
    readonly settings: SchedulerSettings,
    private readonly workload: Workload,
    private readonly executeMigration: MigrationExecutor,
  ) {
    this.clusterLoad = new ClusterLoad(agent);
    this.reservations = new ReservationRpc(agent, this.clusterLoad, (event) => this.step(event));
    this.userPresence = new UserPresence(agent.config.balance.interactive);
    const { self } = agent.peers;
    const { policyName, policy, switches } = settings;
    const { enabled, nbmin } = agent.config.balance;
    this.isWaitingForMinNodes = enabled && nbmin > 1;
    this.state = createScheduler({
      nodeId: self.id,
      nodeName: self.name,
      bootEpoch: agent.epoch,
      balance: enabled && !this.isWaitingForMinNodes,
      policyName,
      policy,
      switches,
      gossip: AGENT_GOSSIP,
    });
  }

  /** Returns the CPU features that a node has reported, or an empty list if the node has not reported. */
  featuresOf(id: number): readonly string[] {
    return this.clusterLoad.featuresOf(id);
  }

  /** Returns the labels and GPUs that a node has last reported. */
  resourcesOf(id: number): NodeResources & GpuCounts {
    return this.clusterLoad.resourcesOf(id);
  }

  /**
   * Returns the number of guests on a node, or undefined if the node has no report sampled after `sinceMs`.
   */
  guestCountOf(id: number, sinceMs: number): number | undefined {
    return this.clusterLoad.guestCountOf(id, sinceMs);
  }

  /** Saves the nodes' MAC addresses to disk for Wake-on-LAN. Called periodically. */
  persistMacAddresses(): void {
    this.clusterLoad.persistMacAddresses();
  }

  start(): void {
    const { droppedNames } = this.settings;
    if (droppedNames.length > 0)
      this.agent.journal.add(
        'note',
        `dropped stored scheduler settings that are no longer valid: ${droppedNames.join(', ')}`,
      );
    const { gossip, peers } = this.agent;
    const statusOf = (id: number): MemberStatus => {
      const status = gossip.failureDetector.statusOf(id) ?? 'alive';
      return status === 'alive' && !peers.isDialable(id) ? 'suspect' : status;
    };
    const syncMembers = (): void =>
      void this.step({
        kind: 'members',
        members: peers.otherNodes.map(({ id }) => ({
          nodeId: id,
          status: statusOf(id),
        })),
      });
    syncMembers();
    gossip.failureDetector.on('changed', syncMembers);
    peers.on('changed', syncMembers);
    peers.on('dialable', syncMembers);
    gossip.failureDetector.on('degraded', (degraded) => void this.step({ kind: 'degraded', degraded }));
    this.workload.onExit((pid) => void this.step({ kind: 'ended', pid }));
    // Rootless agents in a cluster of root agents are left out, because the scheduler never picks them.
    gossip.on('peers', (nodeIds) =>
      this.step({ kind: 'peers', nodeIds: nodeIds.filter((id) => this.isRootNode(id)) }),
    );
    gossip.on('roundTrip', (nodeId, ms) => this.step({ kind: 'round-trip', nodeId, ms }));
    gossip.on('loads', (from, message) => this.receiveLoadGossip(from, message));
    gossip.on('due', (peer) =>
      this.step({ kind: 'gossip-due', to: peer === undefined ? undefined : [peer] }),
    );
    const isIdle = (): boolean => isClusterIdle(this.state, performance.now());
    this.stopSampling = every(
      this.agent.config.balance.interval_ms,
      this.agent.log,
      () => this.agent.failpoints.trigger('sample-due').then(() => this.sample()),
      () => samplesQuickly(this.pace, isIdle()),
    );
    this.sample();
    gossip.start(isIdle);
  }

  stop(): void {
    this.stopSampling();
  }

  private sample(): void {
    const nowMs = performance.now();
    if (nowMs < this.earliestSampleMs) return;
    const usedBefore = process.cpuUsage();
    const { load, processes } = this.workload.sample(nowMs);
    const { user, system } = process.cpuUsage(usedBefore);
    const cpuMs = (user + system) / 1000;
    this.earliestSampleMs = nowMs + MIN_SAMPLE_SPACING * cpuMs;
    const isExpensive = cpuMs > MAX_SAMPLING_CPU_SHARE * this.agent.config.balance.interval_ms;
    this.pace = paceAfter(this.pace, { isExpensive, unmeasured: load.unmeasured ?? 0, cpus: load.cpus });
    this.loads = new Map(processes.map((process) => [process.pid, process.load]));
    this.history.record(load.runnable, () => this.workload.activeProcesses(), Date.now());
    const memory = readMemory();
    const node = {
      runnable: load.runnable,
      cpus: load.cpus,
      speed: this.settings.speed.speed,
      freeMemoryBytes: memory.availableBytes,
      totalMemoryBytes: memory.totalBytes,
      memoryPressure: readMemoryPressure(),
      hasInteractiveUser: this.userPresence.isPresent(nowMs),
      guests: this.workload.guests,
      maxGuests: this.agent.config.balance.max_guests,
      admissibleGuestBytes: this.admissibleGuestBytes(),
    };
    this.reconcileArrivals();
    this.reconcileExits();
    this.clusterLoad.updateSelf(
      node,
      {
        usedCpus: load.usedCpus,
        guestLoad: load.guestRunnable,
        unusedBytes: memory.unusedBytes,
        balance: this.state.balance,
        remoteCount: this.workload.remoteCount,
        ...(this.workload.countGpus?.() ?? { gpus: 0, gpusInUse: 0 }),
        queuedJobs: this.countQueuedJobs(),
      },
      nowMs,
    );
    this.step({ kind: 'sample', node, processes });
    if (this.isWaitingForMinNodes && this.onlineNodeNames().length >= this.agent.config.balance.nbmin)
      this.setBalance(true);
    this.agent.gossip.reschedule();
  }

  // Reports arrivals that are no longer expected as completed or aborted. Otherwise their reservations would
  // count as load for a minute.
  private reconcileArrivals(): void {
    for (const { pid, phase } of this.state.reservations.all) {
      if (phase === 'arriving' && !this.workload.isIncoming(pid))
        this.step({ kind: 'arrived', pid, ok: this.workload.runs(pid) });
    }
  }

  // Detects exits by polling. The agent is not notified when a local process exits, because the process's own
  // parent reaps it.
  private reconcileExits(): void {
    for (const pid of findUnnoticedExits(this.state, (trackedPid) => this.workload.has(trackedPid)))
      this.step({ kind: 'ended', pid });
  }

  /** Returns the busy processes on this node, with their CPU demand. */
  activeProcesses(): ActiveProcess[] {
    return this.workload.activeProcesses();
  }

  loadOf(pid: number): number {
    return this.loads.get(pid) ?? 0;
  }

  // Feeds one event to the scheduler, and executes and returns the decisions. The RPC handler that supplied a
  // request event must send the reply decision itself.
  private step(event: SchedulerEvent): readonly Decision[] {
    if (event.kind === 'ended' || (event.kind === 'migration-finished' && event.ok))
      this.reservations.rejections.forget(event.pid);
    const { state, decisions } = step(this.state, event, performance.now(), Math.random);
    this.state = state;
    for (const decision of decisions) this.executeDecision(decision);
    return decisions;
  }

  private executeDecision(decision: Decision): void {
    const logFailure =
      (action: string) =>
      (error: unknown): void =>
        this.agent.log.error({ error: String(error) }, `${action} failed`);
    switch (decision.kind) {
      case 'note':
        return this.agent.journal.add('decision', decision.reason);
      case 'gossip':
        return decision.to.forEach((peer) =>
          this.agent.gossip.sendLoads(peer, decision.wantsReply, (sentVersions) =>
            this.clusterLoad.encodeUpdates(decision.entries, sentVersions),
          ),
        );
      case 'placed':
        return this.resolvePlacement(decision);
      case 'reserve':
        return void this.reservations.reserve(decision).catch(logFailure('reservation request'));
      case 'steal':
        return void this.reservations.steal(decision).catch(logFailure('work-stealing request'));
      case 'migrate':
        this.agent.journal.add('decision', decision.reason, { pid: decision.pid });
        return void this.executeMigration(decision).catch(logFailure('automatic migration'));
      default:
    }
  }

  // A rootless agent in a cluster of root agents may report only on itself. Its report is stored for display and
  // does not reach the scheduler.
  private receiveLoadGossip(from: number, message: GossipMessage__Output): void {
    const isRootNode = this.isRootNode(from);
    const { facts, window } = isRootNode ? message : filterLoadReports(from, message);
    if (window === null) return;
    const entries = this.clusterLoad.decodeUpdates(facts, window, performance.now());
    this.step({ kind: 'gossip', from, entries: isRootNode ? entries : [], wantsReply: window.wantsReply });
    this.agent.gossip.reschedule();
  }

  /**
   * Chooses the node on which a new program starts. Always resolves, with this node as the fallback. Uses the
   * process table without refreshing the table.
   */
  place(spec: PlacementSpec): Promise<PlacedDecision> {
    this.reconcileExits(); // Programs that ran one after another must not count as concurrent load.
    const id = ++this.lastPlacementId;
    return new Promise((resolve) => {
      this.pendingPlacements.set(id, resolve);
      this.step({ kind: 'place', id, spec });
    });
  }

  /**
   * Chooses a node for a new program that may come to depend on the CPU features of the node where the
   * program starts. Excludes nodes with features that this node lacks, so that the program can still migrate
   * home.
   */
  placeProgram(spec: PlacementSpec): Promise<PlacedDecision> {
    const { nodes, self } = this.agent.peers;
    const incompatibleNodes = findOneWayNodes(self.id, nodes, self.id, (id) => this.featuresOf(id));
    return this.place(
      incompatibleNodes.length === 0 ? spec : { ...spec, deny: [...(spec.deny ?? []), ...incompatibleNodes] },
    );
  }

  private resolvePlacement(decision: PlacedDecision): void {
    this.pendingPlacements.get(decision.id)?.(decision);
    this.pendingPlacements.delete(decision.id);
  }

  /**
   * Returns the status of every member for display: the failure detector's verdict, and the latest load
   * report with its age.
   */
  nodes(): NodeStatus[] {
    return this.clusterLoad.statuses(performance.now()).map((status) => ({
      ...status,
      admission: this.isRootNode(status.id ?? 0) ? this.admissionOf(status.id ?? 0) : 'tasks',
    }));
  }

  /** Returns the names of the online nodes, including this node. */
  onlineNodeNames(): string[] {
    return this.clusterLoad.onlineNodeNames();
  }

  setBalance(on: boolean): void {
    this.isWaitingForMinNodes = false; // An administrator has decided, or enough nodes are online.
    this.step({ kind: 'balance', on });
    this.agent.journal.add('note', `automatic migration is ${on ? 'on' : 'off'}`);
  }

  /** Applies the current settings to the scheduler. */
  configure(): void {
    const { policyName, policy, switches } = this.settings;
    this.step({ kind: 'configure', policy: policyName, options: policy, switches });
  }

  /** Returns the reasons why a process is on this node, as messages without final periods. */
  explain(pid: number): string[] {
    return explainPlacement(this.state, pid, performance.now());
  }

  /** Sets whether this node accepts processes. Peers learn of the change through the next gossip exchange. */
  setAdmission(admission: Admission): void {
    this.step({ kind: 'admission', admission });
  }

  /** Publishes whether this node can use CRIU, so that other schedulers avoid a node that cannot. */
  setCriuProblem(problem: string): void {
    const hasCriu = problem === '';
    this.criuProblem = problem;
    if (hasCriu !== this.state.hasCriu) this.step({ kind: 'criu', hasCriu });
  }

  /** Returns whether a node accepts processes, according to its latest load report. */
  acceptsProcesses(id: number): boolean {
    return (id === this.agent.peers.self.id || this.isRootNode(id)) && this.admissionOf(id) === 'open';
  }

  private isRootNode(id: number): boolean {
    return this.agent.peers.nodes.some((node) => node.id === id);
  }

  private admissionOf(id: number): Admission {
    return id === this.agent.peers.self.id
      ? advertisedAdmission(this.state)
      : (this.state.loadTable.get(id)?.admission ?? 'open');
  }

  onMigrationStarted(pid: number, target: number): void {
    this.step({ kind: 'migration-started', pid, target });
  }

  onMigrationFinished(event: Extract<SchedulerEvent, { kind: 'migration-finished' }>): void {
    this.step(event);
  }

  /**
   * Admits an incoming task (a migratable JavaScript program) and counts the task as arriving, or returns a
   * refusal.
   */
  admitTask({
    pid,
    limitRunnable,
    from,
  }: Pick<TaskStart__Output, 'pid' | 'limitRunnable' | 'from'>): Refusal | undefined {
    const limit = limitRunnable > 0 ? limitRunnable : undefined;
    const accepted = acceptArrival(this.state, limit, pid, from);
    if (!accepted.ok) return accepted.error;
    this.onArrivalStarted(pid, limit === undefined ? undefined : from);
    return undefined;
  }

  /**
   * Records that a process has started to arrive, and consumes the process's reservation.
   *
   * @param from the node whose scheduler decided the migration; undefined for a migration that was not
   *   decided by load
   */
  onArrivalStarted(pid: number, from: number | undefined): void {
    // Reservation IDs start at 1, so ID 0 makes the scheduler find the reservation by PID.
    this.step({ kind: 'arriving', pid, reservation: from === undefined ? undefined : { from, id: 0 } });
  }

  /** Records that an arriving process now runs here (`isHere`), or that the arrival was aborted. */
  onArrivalFinished(pid: number, isHere: boolean): void {
    this.step({ kind: 'arrived', pid, ok: isHere });
  }

  /** Reports a process's exit immediately, without waiting for the next sample. */
  onProcessExited(pid: number): void {
    this.step({ kind: 'ended', pid });
  }

  get schedulerState(): SchedulerState {
    return this.state;
  }
}

/**
 * Returns the ID of the eligible online node that accepts processes and has the lowest load relative to its
 * CPU count and speed, or undefined if no node qualifies.
 *
 * Uses the latest load reports, however old. Serves callers that want any good node, and is the fallback when
 * the scheduler knows no target.
 */
export function findLeastLoadedNode(
  balancer: Pick<Balancer, 'nodes' | 'acceptsProcesses'>,
  isEligible: (id: number) => boolean,
): number | undefined {
  const eligible = balancer
    .nodes()
    .filter(({ id = 0, state }) => state === 'online' && balancer.acceptsProcesses(id) && isEligible(id));
  const relativeLoad = ({ load, cpus, speed }: (typeof eligible)[number]): number =>
    Number(load ?? 0) / (Number(cpus ?? 1) * Number(speed ?? 1));
  return eligible.sort((left, right) => relativeLoad(left) - relativeLoad(right))[0]?.id;
}
