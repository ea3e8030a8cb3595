// A small deterministic cluster for tests of single rules: virtual nodes that share work by the real
// scheduler's steps. Moves cost time, messages are late or lost.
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
  /** Probability that a message between two nodes is lost. */
  readonly lossRate?: number;
  /** How long a task is frozen by a move, in ms. */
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

/** Resolution of the simulation, in ms. */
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
  /** Moves that the target declined because others had come first. */
  declined = 0;
  /** Nodes asked for room or for work. */
  requestCount = 0;
  /** Every decision but gossip, as `time node decision`: two runs are equal when these are. */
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
    const syncMembers = specs.map(({ id }) => ({ nodeId: id, status: 'alive' as const }));
    for (const { id } of specs) this.send(id, { kind: 'members', syncMembers });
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
   * From now on nothing this node says arrives and nothing reaches it, and nobody's failure detector notices.
   */
  silence(nodeId: number): void {
    this.silent.add(nodeId);
  }

  /** From now on no gossip of this node arrives anywhere; it hears the others, and connections to it work. */
  silenceGossip(nodeId: number): void {
    this.gossipMuted.add(nodeId);
  }

  /** Steps one node's scheduler and acts on its decisions. */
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

  /** Runs until every task has ended or `limitMs` has passed; returns when the last one ended. */
  runToEnd(limitMs: number): number {
    while (this.nowMs < limitMs && this.tasks().length > 0) this.tick();
    return Math.max(...this.endedAtMs.values());
  }

  /** Tasks on each node, in the order of the node specs. */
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

  // Nodes tick at different phases, as machines do.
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

  // Questions and answers travel over connections: they are late, but not lost, unless a node is silent.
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

  // Due deliveries in the order in which they were sent; what they send is due later.
  private deliverDue(): void {
    const due = this.network.filter(({ atMs }) => atMs <= this.nowMs);
    const later = this.network.filter(({ atMs }) => atMs > this.nowMs);
    this.network.splice(0, this.network.length, ...later);
    for (const { deliver } of due) deliver();
  }
}
