// A small, deterministic, fixed-timestep cluster simulator for testing individual scheduler rules. Each
// virtual node runs the production scheduler. Migrations take time, and messages are delayed or lost. A
// "task" here is a simulated CPU-bound process. The full discrete-event simulator is in engine/.
import {
  DEFAULT_GOSSIP,
  DEFAULT_POLICY,
  type PolicyConfig,
  type PolicyName,
} from '../../scheduler/config/config';
import { acceptArrival } from '../../scheduler/rules/admission';
import type { SchedulerEvent } from '../../scheduler/state/events';
import type { Decision, MigrateDecision } from '../../scheduler/state/decisions';
import { step } from '../../scheduler/scheduler';
import { createScheduler, type SchedulerState } from '../../scheduler/state/state';
import { mulberry32 } from '../helpers/random';
import { VirtualNode, type NodeSpec, type Task, type TaskSpec } from './virtual-node';

export interface SimulatorOptions {
  readonly seed?: number;
  /** The probability that a gossip message is lost. */
  readonly lossRate?: number;
  /** The downtime of each migration. */
  readonly migrationMs?: number;
  readonly gossipIntervalMs?: number;
  readonly policy?: Partial<PolicyConfig>;
  readonly policyName?: PolicyName;
}

export interface Migration {
  readonly atMs: number;
  readonly pid: number;
  readonly source: number;
  readonly target: number;
  readonly reason: string;
}

interface Delivery {
  readonly atMs: number;
  readonly deliver: () => void;
}

/** The length of one simulation step. */
const TICK_MS = 50;
const SAMPLE_INTERVAL_MS = 1_000;
const LATENCY_MS = 50;
const UNREACHABLE_AFTER_MS = 1_000;
const MIGRATION_MS = 300;
const MIB = 2 ** 20;

export class Simulator {
  nowMs = 0;
  readonly nodes: ReadonlyMap<number, VirtualNode>;
  readonly migrations: Migration[] = [];
  /** The number of migrations that the target's admission check (`acceptArrival`) declined. */
  declined = 0;
  /** The number of reservation and work-stealing requests sent. */
  requestCount = 0;
  /**
   * The schedulers' notes and migration decisions, each as `time node decision`. Tests compare runs by their
   * traces.
   */
  readonly trace: string[] = [];
  readonly endedAtMs = new Map<number, number>();
  private readonly states = new Map<number, SchedulerState>();
  private readonly phases = new Map<number, number>();
  private readonly silent = new Set<number>();
  private readonly gossipMuted = new Set<number>();
  private readonly rng: () => number;
  private readonly network: Delivery[] = [];
  private nextPid = 65_602;

  constructor(
    specs: readonly NodeSpec[],
    private readonly options: SimulatorOptions = {},
  ) {
    this.rng = mulberry32(options.seed ?? 1);
    this.nodes = new Map(specs.map((spec) => [spec.id, new VirtualNode(spec)]));
    for (const { id } of specs) {
      this.states.set(id, this.newScheduler(id));
      this.phases.set(id, TICK_MS * Math.floor((this.rng() * SAMPLE_INTERVAL_MS) / TICK_MS));
    }
    const members = specs.map(({ id }) => ({ nodeId: id, status: 'alive' as const }));
    for (const { id } of specs) this.send(id, { kind: 'members', members });
  }

  /** Starts a task on a node; returns its PID. */
  addTask(nodeId: number, { workSeconds, rssBytes = 8 * MIB, migratable = true }: TaskSpec): number {
    const pid = this.nextPid++;
    this.node(nodeId).tasks.set(pid, {
      pid,
      migratable,
      rssBytes,
      remainingSeconds: workSeconds,
      usedSeconds: 0,
      runnableSeconds: 0,
      isNew: true,
      cpuSeconds: 0,
      arrivedAtMs: this.nowMs,
      startedAtMs: this.nowMs,
      migrationCostMs: this.options.migrationMs ?? MIGRATION_MS,
      lastMigratedAtMs: undefined,
      frozen: false,
      migrations: 0,
    });
    return pid;
  }

  addTasks(nodeId: number, count: number, spec: TaskSpec): void {
    for (let added = 0; added < count; added += 1) this.addTask(nodeId, spec);
  }

  /**
   * Permanently drops all gossip to and from a node, and makes requests and migrations to the node time out.
   * The other nodes still consider the node alive, because this simulator has no failure detector.
   */
  silence(nodeId: number): void {
    this.silent.add(nodeId);
  }

  /** Drops all gossip that a node sends from now on. The node still receives gossip, and RPCs still work. */
  silenceGossip(nodeId: number): void {
    this.gossipMuted.add(nodeId);
  }

  /** Feeds an event to one node's scheduler and executes the resulting decisions. */
  send(nodeId: number, event: SchedulerEvent): void {
    const next = step(this.state(nodeId), event, this.nowMs, this.rng);
    this.states.set(nodeId, next.state);
    for (const decision of next.decisions) this.executeDecision(nodeId, decision);
  }

  runUntil(untilMs: number, eachTick?: () => void): void {
    while (this.nowMs < untilMs) {
      this.tick();
      eachTick?.();
    }
  }

  /**
   * Runs until all tasks have ended or the clock reaches `limitMs`. Returns the time at which the last task
   * ended.
   */
  runToEnd(limitMs: number): number {
    while (this.nowMs < limitMs && this.tasks().length > 0) this.tick();
    return Math.max(...this.endedAtMs.values());
  }

  /** Returns the number of tasks on each node, in the order of the node specs. */
  counts(): number[] {
    return [...this.nodes.values()].map((node) => node.tasks.size);
  }

  tasks(): Task[] {
    return [...this.nodes.values()].flatMap((node) => [...node.tasks.values()]);
  }

  node(nodeId: number): VirtualNode {
    const node = this.nodes.get(nodeId);
    if (node === undefined) throw new Error(`no node ${nodeId}`);
    return node;
  }

  private state(nodeId: number): SchedulerState {
    const state = this.states.get(nodeId);
    if (state === undefined) throw new Error(`no node ${nodeId}`);
    return state;
  }

  private newScheduler(nodeId: number): SchedulerState {
    const policy = { ...DEFAULT_POLICY, ...this.options.policy };
    return createScheduler({
      nodeId,
      nodeName: `n${nodeId}`,
      bootEpoch: 1,
      balance: true,
      policyName: this.options.policyName ?? 'balance',
      policy,
      gossip: DEFAULT_GOSSIP,
    });
  }

  private tick(): void {
    this.nowMs += TICK_MS;
    for (const node of this.nodes.values()) {
      for (const task of node.advance(TICK_MS / 1_000)) this.endedAtMs.set(task.pid, this.nowMs);
    }
    this.deliverDue();
    for (const node of this.nodes.values()) this.runTimers(node);
  }

  // Each node's timers have a random phase, as on real machines.
  private runTimers(node: VirtualNode): void {
    const elapsedMs = this.nowMs + (this.phases.get(node.id) ?? 0);
    if (elapsedMs % SAMPLE_INTERVAL_MS === 0) this.send(node.id, { kind: 'sample', ...node.takeSample() });
    if (elapsedMs % (this.options.gossipIntervalMs ?? 500) === 0) this.send(node.id, { kind: 'gossip-due' });
  }

  private executeDecision(source: number, decision: Decision): void {
    if (decision.kind === 'gossip') {
      const { entries, wantsReply } = decision;
      for (const to of decision.to)
        this.transmit(source, to, { kind: 'gossip', from: source, entries, wantsReply });
      return;
    }
    if (decision.kind === 'note' || decision.kind === 'migrate')
      this.trace.push(`${this.nowMs} n${source} ${JSON.stringify(decision)}`);
    if (decision.kind === 'migrate') this.startMigration(source, decision);
    else this.deliverRpc(source, decision);
  }

  // RPCs use reliable connections, so they are delayed but never lost. A request to a disconnected node times
  // out.
  private deliverRpc(source: number, decision: Decision): void {
    const send = (to: number, event: SchedulerEvent): void =>
      this.after(LATENCY_MS, () => this.send(to, event));
    if (decision.kind === 'reserve-reply')
      send(decision.to, { ...decision, kind: 'reserve-response', from: source });
    if (decision.kind === 'steal-reply')
      send(decision.to, { ...decision, kind: 'steal-response', from: source });
    if (decision.kind !== 'reserve' && decision.kind !== 'steal') return;
    this.requestCount += 1;
    const { to, id } = decision;
    if (!this.silent.has(to))
      return send(
        to,
        decision.kind === 'reserve'
          ? { ...decision, kind: 'reserve-request', from: source }
          : { ...decision, kind: 'steal-request', from: source },
      );
    const refusal =
      decision.kind === 'reserve'
        ? ({
            kind: 'reserve-response',
            from: to,
            id,
            granted: false,
            runnable: 0,
            refusalKind: 'unreachable',
            reason: '',
          } as const)
        : ({ kind: 'steal-response', from: to, id, pid: 0, reason: '' } as const);
    this.after(UNREACHABLE_AFTER_MS, () => this.send(source, refusal));
  }

  private transmit(source: number, target: number, event: SchedulerEvent): void {
    if (
      this.silent.has(source) ||
      this.silent.has(target) ||
      this.gossipMuted.has(source) ||
      this.rng() < (this.options.lossRate ?? 0)
    )
      return;
    this.after(LATENCY_MS, () => this.send(target, event));
  }

  private startMigration(
    source: number,
    { pid, target, reason, limitRunnable, reservation }: MigrateDecision,
  ): void {
    this.migrations.push({ atMs: this.nowMs, pid, source, target, reason });
    const task = this.node(source).tasks.get(pid);
    const answer = { kind: 'migration-finished', pid, target } as const;
    if (task === undefined) {
      return this.after(LATENCY_MS, () =>
        this.send(source, { ...answer, ok: false, refusalKind: 'not-found' }),
      );
    }
    if (this.silent.has(target)) {
      return this.after(UNREACHABLE_AFTER_MS, () =>
        this.send(source, { ...answer, ok: false, refusalKind: 'unreachable' }),
      );
    }
    this.after(LATENCY_MS, () => this.prepareMigration(task, source, target, limitRunnable, reservation));
  }

  private prepareMigration(
    task: Task,
    source: number,
    target: number,
    limitRunnable: number,
    id: number | undefined,
  ): void {
    const accepted = acceptArrival(this.state(target), limitRunnable, task.pid, source);
    if (accepted.ok) {
      this.send(target, {
        kind: 'arriving',
        pid: task.pid,
        reservation: id === undefined ? undefined : { from: source, id },
      });
      task.frozen = true;
      return this.after(this.options.migrationMs ?? MIGRATION_MS, () =>
        this.finishMigration(task, source, target),
      );
    }
    this.declined += 1;
    const { kind: refusalKind, facts } = accepted.error;
    const targetRunnable = facts === undefined ? undefined : Number(facts['runnable']);
    const answer = {
      kind: 'migration-finished',
      pid: task.pid,
      target,
      ok: false,
      refusalKind,
      targetRunnable,
    } as const;
    this.after(LATENCY_MS, () => this.send(source, answer));
  }

  private finishMigration(task: Task, source: number, target: number): void {
    this.node(source).tasks.delete(task.pid);
    Object.assign(task, {
      frozen: false,
      arrivedAtMs: this.nowMs,
      lastMigratedAtMs: this.nowMs,
      usedSeconds: 0,
      runnableSeconds: 0,
      isNew: true,
      migrations: task.migrations + 1,
    });
    this.node(target).tasks.set(task.pid, task);
    this.send(target, { kind: 'arrived', pid: task.pid, ok: true });
    this.send(source, { kind: 'migration-finished', pid: task.pid, target, ok: true });
  }

  private after(delayMs: number, deliver: () => void): void {
    this.network.push({ atMs: this.nowMs + delayMs, deliver });
  }

  // Runs the due deliveries in the order in which they were sent. Messages that these deliveries send are due
  // in a later tick.
  private deliverDue(): void {
    const due = this.network.filter(({ atMs }) => atMs <= this.nowMs);
    const later = this.network.filter(({ atMs }) => atMs > this.nowMs);
    this.network.splice(0, this.network.length, ...later);
    for (const { deliver } of due) deliver();
  }
}
