// Runs the migration protocol model (test/sim/protocol/model/step.ts) on every node of the cluster simulator.
// Feeds events to each node's state machine and executes the resulting effects: messages, disk writes and
// operations on processes. An agent can crash between any two effects.
import type { ProtocolEffect, ProtocolMessage } from '../../protocol/model/messages';
import { Continuations } from '../../protocol/model/continuations';
import { NEW_TREE } from '../../protocol/model/home-monitor';
import {
  DEFAULT_PROTOCOL,
  type ProtocolConfig,
  type ProtocolState,
  type SimulatedAgent,
  type StepEvent,
} from '../../protocol/model/state';
import { protocolStep, startProtocol, type ProtocolStep } from '../../protocol/model/step';
import type { MigrateDecision } from '../../../../scheduler/state/decisions';
import type { Agent } from '../agents/agent';
import type { InvariantChecker } from '../checks/invariants';
import { Connections } from './connections';
import type { Copies } from './copies';
import { createProtocolNode, type ProtocolNode } from './protocol-node';
import { ProtocolWork, type Operation } from './protocol-work';
import type { Flow } from '../machines/flows';
import { PROTOCOL_DUE } from '../event-kinds';
import { COMMIT_MS } from './migration-times';
import type { Migrations } from './migrations';
import type { Process } from '../machines/process';
import type { Rng } from '../random';
import type { World } from '../world';

const TRACE_EFFECT = 14; // identifies a protocol effect in the trace hash (World.record)

interface CrashInjector {
  agentDies(node: number): void;
}

export class ProtocolDriver {
  private readonly nodes = new Map<number, ProtocolNode>();
  /** The connections that carry protocol messages between agents. */
  readonly connections: Connections;
  readonly continuations = new Continuations();
  private readonly config: ProtocolConfig;
  private readonly rng: Rng;
  private readonly work: ProtocolWork;

  constructor(
    private readonly world: World,
    private readonly agent: (id: number) => Agent,
    private readonly copies: Copies,
    private readonly migrations: Migrations,
    private readonly invariants: InvariantChecker,
    private readonly crashInjector: CrashInjector,
  ) {
    this.config = { ...DEFAULT_PROTOCOL, commitMs: world.options.migration?.commitMs ?? COMMIT_MS };
    this.rng = world.rng('handoff');
    this.connections = new Connections(world, agent);
    this.work = new ProtocolWork(world, agent, copies, migrations, invariants, (node, event) =>
      this.step(node, event),
    );
  }

  /** Starts the migration that the source's scheduler has decided on. */
  startMigration(source: number, decision: MigrateDecision): void {
    const process = this.world.processes.get(decision.pid);
    if (process === undefined || !this.migrations.requestMigration(source, decision)) return;
    const limit = decision.reservation === undefined ? { limitRunnable: decision.limitRunnable } : {};
    this.step(source, {
      kind: 'move',
      pid: process.pid,
      home: process.home,
      target: decision.target,
      ...limit,
    });
  }

  /**
   * Handles a normal process exit. If `Copies` tracks the process, as after a migration or a remote launch,
   * notifies the protocol on the process's current node.
   */
  processEnded(process: Process): void {
    const copy = this.copies.find(process.pid, process.node, process.generation);
    if (copy === undefined) return;
    copy.state = 'exited';
    if (this.agent(process.node).up) this.step(process.node, { kind: 'exited', pid: process.pid });
  }

  /**
   * Registers a process that was launched on a remote node. Sets up both nodes as if a first migration had
   * committed, so the home node has a deputy (a stand-in for the process) from the start.
   */
  launchedRemotely(process: Process): void {
    const { pid, home, node } = process;
    const [atHome, remote] = [this.runningNode(home), this.runningNode(node)];
    if (atHome === undefined || remote === undefined) return;
    const record = { node, generation: 1, source: home };
    const tree = { pid, generation: 1, migrationId: 0 };
    process.generation = 1;
    this.invariants.checkCommit(pid, 1);
    this.copies.add(pid, home, 0, 'deputy', 0);
    this.copies.add(pid, node, 1, 'running', 0);
    atHome.disk.homes.set(pid, record);
    remote.disk.guests.set(pid, { tree, home, isPaused: false });
    atHome.state = withRow(atHome.state, 'homes', pid, {
      ...NEW_TREE,
      record,
      lastContactMs: atHome.state.awake.ms,
      nextJoinMs: this.now(home) + DEFAULT_PROTOCOL.joinIntervalMs,
    });
    const [joinedMs, nextPollMs] = [
      remote.state.awake.ms,
      this.now(node) + DEFAULT_PROTOCOL.detachedTimeoutMs,
    ];
    remote.state = withRow(remote.state, 'guests', pid, {
      tree,
      home,
      isPaused: false,
      hasExited: false,
      joinedMs,
      nextPollMs,
      queryId: 0,
      silentSinceMs: undefined,
    });
    this.step(home, { kind: 'tick' });
    this.step(node, { kind: 'tick' });
  }

  /** Delivers a protocol message. A `prepare` request must first pass the scheduler's admission check. */
  receiveMessage(node: number, from: number, message: ProtocolMessage): void {
    if (message.kind === 'reply') {
      this.connections.closeRequest(node, message.id);
      return this.step(node, { kind: 'message', from, message });
    }
    const refusal =
      message.kind === 'prepare'
        ? this.migrations.refusal(node, message.tree.pid, message.limitRunnable)
        : undefined;
    this.step(node, { kind: 'message', from, message, ...(refusal === undefined ? {} : { refusal }) });
    if (
      message.kind === 'prepare' &&
      this.nodes.get(node)?.state?.pending.get(message.tree.pid)?.tree === message.tree
    )
      this.migrations.arriving(node, message.tree.pid);
  }

  /** Handles the completion of a memory transfer. */
  memorySent(flow: Flow, version: number): void {
    this.work.memorySent(flow, version);
  }

  /** Handles the end of a timed operation, which has either completed or lost its connection. */
  workEnded(job: Operation, isPartitioned: boolean): void {
    if (isPartitioned) this.work.failWork(job);
    else this.work.finishWork(job);
  }

  /** Handles the protocol's timer on a node. Stale timers are ignored. */
  tick(node: number): void {
    const runningNode = this.nodes.get(node);
    if (runningNode === undefined || runningNode.dueUs > this.world.nowUs) return;
    runningNode.dueUs = Infinity;
    this.step(node, { kind: 'tick' });
  }

  /**
   * Restarts the protocol on a node from the records on disk and from the running, frozen or paused copies of
   * processes that remain on the node (copies.ts).
   */
  startAgent(node: number, rebooted: boolean): void {
    const runningNode = this.nodes.get(node);
    if (runningNode === undefined) return;
    if (rebooted) {
      runningNode.disk.frozen.clear();
      runningNode.disk.guests.clear();
    }
    const agent = this.agent(node);
    this.applyStep(
      node,
      runningNode,
      startProtocol(
        node,
        this.config,
        agent.bootEpoch,
        runningNode.disk,
        this.copies.onNode(node),
        agent.clock.nowMs(this.world.nowUs),
      ),
    );
  }

  /** Discards the protocol state and open requests of a crashed agent. The disk is kept. */
  stopAgent(node: number): void {
    const runningNode = this.nodes.get(node);
    if (runningNode !== undefined) Object.assign(runningNode, { state: undefined, dueUs: Infinity });
    this.connections.dropRequestsFrom(node);
  }

  step(node: number, event: StepEvent): void {
    const runningNode = this.runningNode(node);
    if (runningNode !== undefined)
      this.applyStep(node, runningNode, protocolStep(runningNode.state, event, this.now(node)));
  }

  // Returns the node's ProtocolNode, creating its `state` on first use. Returns undefined if the agent is
  // down.
  private runningNode(node: number): (ProtocolNode & { state: ProtocolState }) | undefined {
    const runningNode = this.node(node);
    const agent = this.agent(node);
    if (!agent.up) return undefined;
    runningNode.state ??= startProtocol(
      node,
      this.config,
      agent.bootEpoch,
      runningNode.disk,
      [],
      this.now(node),
    ).state;
    return runningNode as ProtocolNode & { state: ProtocolState };
  }

  private now(node: number): number {
    return this.agent(node).clock.nowMs(this.world.nowUs);
  }

  private applyStep(
    node: number,
    runningNode: ProtocolNode,
    { state, effects, nextDueMs }: ProtocolStep,
  ): void {
    runningNode.state = state;
    const agent = this.agent(node);
    const { generation } = agent;
    const crashRate = this.world.options.chaos?.deathsPerEffect ?? 0;
    for (const effect of effects) {
      if (effect.kind === 'continue') {
        this.continuations.add(effect.run, this.currentAgent(node));
        continue;
      }
      if (crashRate > 0 && this.rng() < crashRate) this.crashInjector.agentDies(node);
      // the agent crashed, so drop the remaining effects
      if (!agent.up || agent.generation !== generation) return;
      this.applyEffect(node, runningNode, effect);
    }
    const dueUs =
      nextDueMs === Infinity ? Infinity : Math.max(agent.clock.whenUs(nextDueMs), this.world.nowUs + 1);
    if (dueUs >= runningNode.dueUs || runningNode.state !== state) return;
    runningNode.dueUs = dueUs;
    this.world.queue.push(dueUs, PROTOCOL_DUE, node, generation, undefined);
  }

  private currentAgent(node: number): Omit<SimulatedAgent, 'fail'> {
    const agent = this.agent(node);
    const { generation } = agent;
    return {
      state: () => (agent.up && agent.generation === generation ? this.node(node).state : undefined),
      now: () => this.now(node),
      act: (change) => this.step(node, { kind: 'act', change }),
      failsCommit: () => false,
    };
  }

  private applyEffect(node: number, runningNode: ProtocolNode, effect: ProtocolEffect): void {
    const { world } = this;
    world.record(node, TRACE_EFFECT, 'tree' in effect ? effect.tree.pid : 'pid' in effect ? effect.pid : 0);
    world.hash.text(effect.kind);
    if (effect.kind !== 'send') world.trace(node, () => `protocol: ${JSON.stringify(effect)}`);
    switch (effect.kind) {
      case 'send':
        return this.connections.transmit(node, effect.to, effect.message);
      case 'persist':
        if (effect.record === undefined) this.erase(node, runningNode, effect.store, effect.pid);
        else if (effect.store === 'frozen') runningNode.disk.frozen.set(effect.pid, effect.record);
        else if (effect.store === 'guests') runningNode.disk.guests.set(effect.pid, effect.record);
        return;
      case 'commit':
        runningNode.disk.homes.set(effect.tree.pid, effect.record);
        return this.invariants.checkCommit(effect.tree.pid, effect.record.generation);
      case 'moved':
        return this.migrations.finishMigration(
          node,
          effect.pid,
          effect.target,
          effect.ok,
          effect.refusalKind,
        );
      default:
        return this.work.startWork(node, effect);
    }
  }

  private erase(
    node: number,
    runningNode: ProtocolNode,
    store: keyof ProtocolNode['disk'],
    pid: number,
  ): void {
    runningNode.disk[store].delete(pid);
    if (store === 'guests') this.work.reaped(node, pid);
  }

  private node(node: number): ProtocolNode {
    const runningNode = this.nodes.get(node) ?? createProtocolNode();
    this.nodes.set(node, runningNode);
    return runningNode;
  }
}

function withRow<T extends 'homes' | 'guests'>(
  state: ProtocolState,
  table: T,
  pid: number,
  row: ProtocolState[T] extends ReadonlyMap<number, infer Row> ? Row : never,
): ProtocolState {
  return { ...state, [table]: new Map<number, unknown>(state[table]).set(pid, row) };
}
