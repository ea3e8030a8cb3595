// Drives the pure scheduler: feeds it samples and gossip, carries out its decisions, keeps the last figures
// of all nodes.
import type { GossipMessage__Output, NodeStatus, Refusal, TaskStart__Output } from '../../proto';
import { acceptArrival } from '../../scheduler/rules/admission';
import type { Admission } from '../../scheduler/gossip/news';
import { DEFAULT_GOSSIP } from '../../scheduler/config/config';
import type { SchedulerEvent } from '../../scheduler/state/events';
import type { Decision, MigrateDecision, PlacedDecision } from '../../scheduler/state/decisions';
import type { BirthSpec } from '../../scheduler/state/requests';
import { endedUnnoticed } from '../../scheduler/rules/ended-processes';
import { isQuiet } from '../../scheduler/state/quiet-cluster';
import { step } from '../../scheduler/scheduler';
import { admissionTold, createScheduler, type SchedulerState } from '../../scheduler/state/state';
import { whyHere } from '../../scheduler/why';
import type { ClusterAgent } from '../membership/cluster-agent';
import { oneWayNodes } from '../migration/outgoing/relied-features';
import { every } from '../daemon/ticker';
import { ClusterLoad } from './cluster-load';
import { UserPresence } from '../linux/user-presence';
import { readMemory, readMemoryPressure } from '../linux/proc/machine';
import { Past, type Computing } from './past';
import { Reservations } from './reservations';
import type { SchedulerSettings } from './scheduler-settings';
import { loadsOfItself } from '../cluster/user-agent-filter';
import type { Workload } from './workload';

const MOST_SAMPLING = 0.05; // of a CPU

type Mover = (decision: MigrateDecision) => Promise<void>;

export class Balancer {
  private state: SchedulerState;
  private readonly figures: ClusterLoad;
  /** What peers ask the scheduler, and what it asks them. */
  readonly reservations: Reservations;
  readonly past = new Past();
  private stopSampling: () => void = () => undefined;
  /** Of a node with so many processes that looking at them costs too much, once a second is enough. */
  private isDear = false;
  private loads = new Map<number, number>();
  private readonly userPresence: UserPresence;
  private readonly placing = new Map<number, (placed: PlacedDecision) => void>();
  private lastPlace = 0;
  private awaitsNodes: boolean; // before processes move by themselves

  constructor(
    private readonly agent: ClusterAgent,
    readonly settings: SchedulerSettings,
    private readonly work: Workload,
    private readonly move: Mover,
  ) {
    this.figures = new ClusterLoad(agent);
    this.reservations = new Reservations(agent, this.figures, (event) => this.step(event));
    this.userPresence = new UserPresence(agent.config.balance.person);
    const { self } = agent.peers;
    const { policyName, policy, switches } = settings;
    const { enabled, nbmin } = agent.config.balance;
    this.awaitsNodes = enabled && nbmin > 1;
    this.state = createScheduler({
      nodeId: self.id,
      nodeName: self.name,
      bootEpoch: agent.epoch,
      balance: enabled && !this.awaitsNodes,
      policyName,
      policy,
      switches,
      gossip: DEFAULT_GOSSIP,
    });
  }

  /** As ClusterLoad has it. */
  featuresOf(id: number): readonly string[] {
    return this.figures.featuresOf(id);
  }

  /** As ClusterLoad has it. */
  guestsOf(id: number, sinceMs: number): number | undefined {
    return this.figures.guestsOf(id, sinceMs);
  }

  /** As ClusterLoad does. */
  rememberCards(): void {
    this.figures.rememberCards();
  }

  start(): void {
    const { dropped } = this.settings;
    if (dropped.length > 0)
      this.agent.journal.add(
        'note',
        `of what krgadm scheduler set, this does not hold any more: ${dropped.join(', ')}`,
      );
    const { gossip, peers } = this.agent;
    const members = (): void =>
      void this.step({
        kind: 'members',
        members: peers.others.map(({ id }) => ({
          nodeId: id,
          status: gossip.failureDetector.statusOf(id) ?? 'alive',
        })),
      });
    members();
    gossip.failureDetector.on('changed', members);
    peers.on('changed', members);
    gossip.failureDetector.on('degraded', (degraded) => void this.step({ kind: 'degraded', degraded }));
    this.work.onEnded((pid) => void this.step({ kind: 'ended', pid }));
    gossip.on('peers', (nodeIds) =>
      this.step({ kind: 'peers', nodeIds: nodeIds.filter((id) => this.isMachine(id)) }),
    ); // nothing goes by itself to who hosts tasks only
    gossip.on('loads', (from, message) => this.hear(from, message));
    gossip.on('due', (peer) =>
      this.step({ kind: 'gossip-due', to: peer === undefined ? undefined : [peer] }),
    );
    const quiet = (): boolean => isQuiet(this.state, performance.now());
    this.stopSampling = every(
      this.agent.config.balance.interval_ms,
      this.agent.log,
      () => this.sample(),
      () => !quiet() && !this.isDear,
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
    const { load, processes } = this.work.sample(nowMs);
    const { user, system } = process.cpuUsage(usedBefore);
    this.isDear = (user + system) / 1000 > MOST_SAMPLING * this.agent.config.balance.interval_ms;
    this.loads = new Map(processes.map((process) => [process.pid, process.load]));
    this.past.note(load.runnable, () => this.work.computing(), Date.now());
    const memory = readMemory();
    const node = {
      runnable: load.runnable,
      cpus: load.cpus,
      speed: this.settings.speed.speed,
      freeMemoryBytes: memory.availableBytes,
      totalMemoryBytes: memory.totalBytes,
      memoryPressure: readMemoryPressure(),
      personPresent: this.userPresence.isPresent(nowMs),
      guests: this.work.guests,
      maxGuests: this.agent.config.balance.max_guests,
    };
    this.settleArrivals();
    this.settleEnds();
    this.figures.keepOwn(
      node,
      {
        usedCpus: load.usedCpus,
        guestLoad: load.guestRunnable,
        unusedBytes: memory.unusedBytes,
        balance: this.state.balance,
        away: this.work.away,
      },
      nowMs,
    );
    this.step({ kind: 'sample', node, processes });
    if (this.awaitsNodes && this.online().length >= this.agent.config.balance.nbmin) this.setBalance(true);
    this.agent.gossip.hurry();
  }

  // What was arriving and is expected no longer runs here, or was given up: else it would count as load for a
  // minute.
  private settleArrivals(): void {
    for (const { pid, phase } of this.state.bookings.all) {
      if (phase === 'arriving' && !this.work.expects(pid))
        this.step({ kind: 'arrived', pid, ok: this.work.runs(pid) });
    }
  }

  // Natives end without a word to the agent: their parents wait for them.
  private settleEnds(): void {
    for (const pid of endedUnnoticed(this.state, (held) => this.work.has(held)))
      this.step({ kind: 'ended', pid });
  }

  /** What computes here, and how many CPUs it wants. */
  computing(): Computing[] {
    return this.work.computing();
  }

  loadOf(pid: number): number {
    return this.loads.get(pid) ?? 0;
  }

  // One event into the scheduler; its decisions are carried out. Replies are the business of who brought the
  // question.
  private step(event: SchedulerEvent): readonly Decision[] {
    if (event.kind === 'ended' || (event.kind === 'migration-finished' && event.ok))
      this.reservations.declines.forget(event.pid);
    const { state, decisions } = step(this.state, event, performance.now(), Math.random);
    this.state = state;
    for (const decision of decisions) this.carryOut(decision);
    return decisions;
  }

  private carryOut(decision: Decision): void {
    const fails =
      (what: string) =>
      (error: unknown): void =>
        this.agent.log.error({ error: String(error) }, `${what} failed`);
    switch (decision.kind) {
      case 'note':
        return this.agent.journal.add('decision', decision.reason);
      case 'gossip':
        return decision.to.forEach((peer) =>
          this.agent.gossip.tell(peer, decision.wantsReply, (told) =>
            this.figures.tell(decision.entries, told),
          ),
        );
      case 'placed':
        return this.placed(decision);
      case 'reserve':
        return void this.reservations.reserve(decision).catch(fails('asking for room'));
      case 'steal':
        return void this.reservations.steal(decision).catch(fails('asking for work'));
      case 'migrate':
        this.agent.journal.add('decision', decision.reason, { pid: decision.pid });
        return void this.move(decision).catch(fails('a decided move'));
      default:
    }
  }

  // Who is not believed is told the news and tells how it is itself; of who hosts tasks only people see that, and
  // nothing is decided by it.
  private hear(from: number, message: GossipMessage__Output): void {
    const isMachine = this.isMachine(from);
    const { facts, window } = this.agent.peers.isBelieved(from) ? message : loadsOfItself(from, message);
    if (window === null) return;
    const entries = this.figures.hear(facts, window, performance.now());
    this.step({ kind: 'gossip', from, entries: isMachine ? entries : [], wantsReply: window.wantsReply });
    this.agent.gossip.hurry();
  }

  /**
   * Where a program is to be born; the scheduler answers in any case, at home if nobody else does. By the
   * process table as it is.
   */
  place(spec: BirthSpec): Promise<PlacedDecision> {
    this.settleEnds(); // programs that were started one after the other never ran at once
    const id = ++this.lastPlace;
    return new Promise((resolve) => {
      this.placing.set(id, resolve);
      this.step({ kind: 'place', id, spec });
    });
  }

  /** The same for what relies on the CPU where it begins: it could come home from there. */
  placeProgram(spec: BirthSpec): Promise<PlacedDecision> {
    const { nodes, self } = this.agent.peers;
    const oneWay = oneWayNodes(self.id, nodes, self.id, (id) => this.featuresOf(id));
    return this.place(oneWay.length === 0 ? spec : { ...spec, deny: [...(spec.deny ?? []), ...oneWay] });
  }

  private placed(decision: PlacedDecision): void {
    this.placing.get(decision.id)?.(decision);
    this.placing.delete(decision.id);
  }

  /**
   * All nodes as people see them: what the failure detector says of each, and its last figures with their
   * age.
   */
  nodes(): NodeStatus[] {
    return this.figures.statuses(performance.now()).map((status) => ({
      ...status,
      admission: this.isMachine(status.id ?? 0) ? this.admissionOf(status.id ?? 0) : 'tasks',
    }));
  }

  /** The names of those that are online, ourselves included. */
  online(): string[] {
    return this.figures.online();
  }

  setBalance(on: boolean): void {
    this.awaitsNodes = false; // somebody has decided, or they are there
    this.step({ kind: 'balance', on });
    this.agent.journal.add('note', `automatic migration is ${on ? 'on' : 'off'}`);
  }

  /** From now on by the settings as they are. */
  configure(): void {
    const { policyName, policy, switches } = this.settings;
    this.step({ kind: 'configure', policy: policyName, options: policy, switches });
  }

  /** Why a process is here, in sentences without an end. */
  why(pid: number): string[] {
    return whyHere(this.state, pid, performance.now());
  }

  /** Whether processes are taken in; others hear it with the next gossip. */
  setAdmission(admission: Admission): void {
    this.step({ kind: 'admission', admission });
  }

  /** Whether a node takes processes in, as far as is known. */
  admits(id: number): boolean {
    return (id === this.agent.peers.self.id || this.isMachine(id)) && this.admissionOf(id) === 'open';
  }

  private isMachine(id: number): boolean {
    return this.agent.peers.nodes.some((node) => node.id === id);
  }

  private admissionOf(id: number): Admission {
    return id === this.agent.peers.self.id
      ? admissionTold(this.state)
      : (this.state.board.get(id)?.admission ?? 'open');
  }

  moveStarted(pid: number, target: number): void {
    this.step({ kind: 'migration-started', pid, target });
  }

  moveFinished(event: Extract<SchedulerEvent, { kind: 'migration-finished' }>): void {
    this.step(event);
  }

  /** Takes in a task that is offered, which is expected from then on, or says why not. */
  admit({
    pid,
    limitRunnable,
    from,
  }: Pick<TaskStart__Output, 'pid' | 'limitRunnable' | 'from'>): Refusal | undefined {
    const limit = limitRunnable > 0 ? limitRunnable : undefined;
    const welcome = acceptArrival(this.state, limit, pid, from);
    if (!welcome.ok) return welcome.error;
    this.arriving(pid, limit === undefined ? undefined : from);
    return undefined;
  }

  /**
   * A process begins to come; `from`: the node that decided it by its load. What was held for it is used up.
   */
  arriving(pid: number, from: number | undefined): void {
    // ids begin at 1: its PID tells which
    this.step({ kind: 'arriving', pid, reservation: from === undefined ? undefined : { from, id: 0 } });
  }

  /** A process that was arriving runs here now, or will not come. */
  arrived(pid: number, isHere: boolean): void {
    this.step({ kind: 'arrived', pid, ok: isHere });
  }

  /** A process of this node has ended, before the next sample can tell. */
  ended(pid: number): void {
    this.step({ kind: 'ended', pid });
  }

  get view(): SchedulerState {
    return this.state;
  }
}

// The node with the most room by what was heard of all lately: for who asks for any good one, and for when
// the scheduler knows of none.

/**
 * Id of the online node that takes processes and has the least load per CPU and speed, of those that are fit;
 * undefined when there is none.
 */
export function leastBurdened(
  balancer: Pick<Balancer, 'nodes' | 'admits'>,
  isFit: (id: number) => boolean,
): number | undefined {
  const fit = balancer
    .nodes()
    .filter(({ id = 0, state }) => state === 'online' && balancer.admits(id) && isFit(id));
  const burden = ({ load, cpus, speed }: (typeof fit)[number]): number =>
    Number(load ?? 0) / (Number(cpus ?? 1) * Number(speed ?? 1));
  return fit.sort((left, right) => burden(left) - burden(right))[0]?.id;
}
