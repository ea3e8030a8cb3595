// Drives the pure scheduler: feeds it samples and gossip, carries out its decisions, keeps the last figures
// of all nodes.
import type { GossipMessage__Output, NodeStatus, Refusal, TaskStart__Output } from '../../../proto';
import { acceptArrival } from '../../../scheduler/rules/admission';
import type { Admission } from '../../../scheduler/load-exchange/types';
import { DEFAULT_GOSSIP } from '../../../scheduler/config/config';
import type { SchedulerEvent } from '../../../scheduler/state/events';
import type { Decision, MigrateDecision, PlacedDecision } from '../../../scheduler/state/decisions';
import type { PlacementSpec } from '../../../scheduler/state/requests';
import { findUnnoticedExits } from '../../../scheduler/rules/exited-processes';
import { isClusterIdle } from '../../../scheduler/state/idle-cluster';
import { step } from '../../../scheduler/scheduler';
import { advertisedAdmission, createScheduler, type SchedulerState } from '../../../scheduler/state/state';
import { explainPlacement } from '../../../scheduler/explain';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import { findOneWayNodes } from '../../migration/source/required-cpu-features';
import { every } from '../../platform/daemon/ticker';
import { ClusterLoad } from './cluster-load';
import { UserPresence } from '../../platform/linux/user-presence';
import { readMemory, readMemoryPressure } from '../../platform/linux/proc/machine';
import { LoadHistory, type ActiveProcess } from './load-history';
import { ReservationRpc } from './reservation-rpc';
import type { SchedulerSettings } from './scheduler-settings';
import { filterLoadReports } from '../../cluster/rpc/untrusted-filter';
import type { Workload } from './workload';

type Dependencies = Pick<
  ClusterContext,
  'config' | 'epoch' | 'failpoints' | 'gossip' | 'identity' | 'journal' | 'log' | 'peers' | 'roster'
>;

const MAX_SAMPLING_CPU_SHARE = 0.05; // of a CPU

type MigrationExecutor = (decision: MigrateDecision) => Promise<void>;

export class Balancer {
  private state: SchedulerState;
  private readonly clusterLoad: ClusterLoad;
  /** What peers ask the scheduler, and what it asks them. */
  readonly reservations: ReservationRpc;
  readonly history = new LoadHistory();
  private stopSampling: () => void = () => undefined;
  /** Of a node with so many processes that looking at them costs too much, once a second is enough. */
  private isSamplingExpensive = false;
  private loads = new Map<number, number>();
  private readonly userPresence: UserPresence;
  private readonly pendingPlacements = new Map<number, (resolvePlacement: PlacedDecision) => void>();
  private lastPlacementId = 0;
  private isWaitingForMinNodes: boolean; // before processes move by themselves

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
      gossip: DEFAULT_GOSSIP,
    });
  }

  /** As ClusterLoad has it. */
  featuresOf(id: number): readonly string[] {
    return this.clusterLoad.featuresOf(id);
  }

  /** As ClusterLoad has it. */
  guestCountOf(id: number, sinceMs: number): number | undefined {
    return this.clusterLoad.guestCountOf(id, sinceMs);
  }

  /** As ClusterLoad does. */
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
    const syncMembers = (): void =>
      void this.step({
        kind: 'members',
        syncMembers: peers.otherNodes.map(({ id }) => ({
          nodeId: id,
          status: gossip.failureDetector.statusOf(id) ?? 'alive',
        })),
      });
    syncMembers();
    gossip.failureDetector.on('changed', syncMembers);
    peers.on('changed', syncMembers);
    gossip.failureDetector.on('degraded', (degraded) => void this.step({ kind: 'degraded', degraded }));
    this.workload.onExit((pid) => void this.step({ kind: 'ended', pid }));
    gossip.on('peers', (nodeIds) =>
      this.step({ kind: 'peers', nodeIds: nodeIds.filter((id) => this.isRootNode(id)) }),
    ); // nothing goes by itself to who hosts tasks only
    gossip.on('loads', (from, message) => this.receiveLoadGossip(from, message));
    gossip.on('due', (peer) =>
      this.step({ kind: 'gossip-due', to: peer === undefined ? undefined : [peer] }),
    );
    const quiet = (): boolean => isClusterIdle(this.state, performance.now());
    this.stopSampling = every(
      this.agent.config.balance.interval_ms,
      this.agent.log,
      () => this.sample(),
      () => !quiet() && !this.isSamplingExpensive,
    );
    this.sample();
    gossip.start(quiet);
  }

  stop(): void {
    this.stopSampling();
  }

  private sample(): void {
    const nowMs = performance.now();
    const usedBefore = process.cpuUsage();
    const { load, processes } = this.workload.sample(nowMs);
    const { user, system } = process.cpuUsage(usedBefore);
    this.isSamplingExpensive =
      (user + system) / 1000 > MAX_SAMPLING_CPU_SHARE * this.agent.config.balance.interval_ms;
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
      },
      nowMs,
    );
    this.step({ kind: 'sample', node, processes });
    if (this.isWaitingForMinNodes && this.onlineNodeNames().length >= this.agent.config.balance.nbmin)
      this.setBalance(true);
    this.agent.gossip.reschedule();
  }

  // What was arriving and is expected no longer runs here, or was given up: else it would count as load for a
  // minute.
  private reconcileArrivals(): void {
    for (const { pid, phase } of this.state.reservations.all) {
      if (phase === 'arriving' && !this.workload.isIncoming(pid))
        this.step({ kind: 'arrived', pid, ok: this.workload.runs(pid) });
    }
  }

  // Natives end without a word to the agent: their parents wait for them.
  private reconcileExits(): void {
    for (const pid of findUnnoticedExits(this.state, (trackedPid) => this.workload.has(trackedPid)))
      this.step({ kind: 'ended', pid });
  }

  /** What computes here, and how many CPUs it wants. */
  activeProcesses(): ActiveProcess[] {
    return this.workload.activeProcesses();
  }

  loadOf(pid: number): number {
    return this.loads.get(pid) ?? 0;
  }

  // One event into the scheduler; its decisions are carried out. Replies are the business of who brought the
  // question.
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

  // Who is not believed is told the news and tells how it is itself; of who hosts tasks only people see that, and
  // nothing is decided by it.
  private receiveLoadGossip(from: number, message: GossipMessage__Output): void {
    const isRootNode = this.isRootNode(from);
    const { facts, window } = this.agent.peers.isTrusted(from) ? message : filterLoadReports(from, message);
    if (window === null) return;
    const entries = this.clusterLoad.decodeUpdates(facts, window, performance.now());
    this.step({ kind: 'gossip', from, entries: isRootNode ? entries : [], wantsReply: window.wantsReply });
    this.agent.gossip.reschedule();
  }

  /**
   * Where a program is to be born; the scheduler answers in any case, at home if nobody else does. By the
   * process table as it is.
   */
  place(spec: PlacementSpec): Promise<PlacedDecision> {
    this.reconcileExits(); // programs that were started one after the other never ran at once
    const id = ++this.lastPlacementId;
    return new Promise((resolve) => {
      this.pendingPlacements.set(id, resolve);
      this.step({ kind: 'place', id, spec });
    });
  }

  /** The same for what relies on the CPU where it begins: it could come home from there. */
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
   * All nodes as people see them: what the failure detector says of each, and its last figures with their
   * age.
   */
  nodes(): NodeStatus[] {
    return this.clusterLoad.statuses(performance.now()).map((status) => ({
      ...status,
      admission: this.isRootNode(status.id ?? 0) ? this.admissionOf(status.id ?? 0) : 'tasks',
    }));
  }

  /** The names of those that are online, ourselves included. */
  onlineNodeNames(): string[] {
    return this.clusterLoad.onlineNodeNames();
  }

  setBalance(on: boolean): void {
    this.isWaitingForMinNodes = false; // somebody has decided, or they are there
    this.step({ kind: 'balance', on });
    this.agent.journal.add('note', `automatic migration is ${on ? 'on' : 'off'}`);
  }

  /** From now on by the settings as they are. */
  configure(): void {
    const { policyName, policy, switches } = this.settings;
    this.step({ kind: 'configure', policy: policyName, options: policy, switches });
  }

  /** Why a process is here, in sentences without an end. */
  explain(pid: number): string[] {
    return explainPlacement(this.state, pid, performance.now());
  }

  /** Whether processes are taken in; others hear it with the next gossip. */
  setAdmission(admission: Admission): void {
    this.step({ kind: 'admission', admission });
  }

  /** Whether a node takes processes in, as far as is known. */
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

  /** Takes in a task that is offered, which is expected from then on, or says why not. */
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
   * A process begins to come; `from`: the node that decided it by its load. What was held for it is used up.
   */
  onArrivalStarted(pid: number, from: number | undefined): void {
    // ids begin at 1: its PID tells which
    this.step({ kind: 'arriving', pid, reservation: from === undefined ? undefined : { from, id: 0 } });
  }

  /** A process that was arriving runs here now, or will not come. */
  onArrivalFinished(pid: number, isHere: boolean): void {
    this.step({ kind: 'arrived', pid, ok: isHere });
  }

  /** A process of this node has ended, before the next sample can tell. */
  onProcessExited(pid: number): void {
    this.step({ kind: 'ended', pid });
  }

  get schedulerState(): SchedulerState {
    return this.state;
  }
}

// The node with the most room by what was heard of all lately: for who asks for any good one, and for when
// the scheduler knows of none.

/**
 * Id of the online node that takes processes and has the least load per CPU and speed, of those that are fit;
 * undefined when there is none.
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
