// The event loop of the cluster simulator. Connects the simulator's components, then repeatedly takes the
// earliest event from the queue and dispatches it to the responsible component. Called by simulate.ts.
import { Agents } from './agents/agents';
import type { Arrival, Fault, SimulationOptions } from './api';
import { InvariantChecker } from './checks/invariants';
import { ProcessLifecycle } from './machines/process-lifecycle';
import { chaosFaults } from './machines/chaos';
import { Faults } from './machines/faults';
import type { Flow } from './machines/flows';
import {
  PROCESS_START,
  CALL,
  FAULT,
  FINISH,
  FLOW,
  GOSSIP,
  PROTOCOL_MESSAGE,
  PROTOCOL_DUE,
  isForAgent,
  MEMBERSHIP,
  RESEND,
  RESET,
  REVIVE,
  KEEPALIVE,
  WAKE,
  WATCH,
  WORK,
} from './event-kinds';
import type { ProtocolMessage } from '../protocol/model/messages';
import type { Agent } from './agents/agent';
import { Copies } from './moves/copies';
import type { PendingSend } from './moves/connections';
import { ProtocolDriver } from './moves/protocol-driver';
import type { Operation } from './moves/protocol-work';
import { Migrations } from './moves/migrations';
import { World } from './world';

export class Engine {
  readonly world: World;
  readonly invariants: InvariantChecker;
  readonly agents: Agents;
  readonly processes: ProcessLifecycle;
  readonly migrations: Migrations;
  readonly copies: Copies;
  readonly protocol: ProtocolDriver;
  readonly faults: Faults;

  constructor(private readonly options: SimulationOptions) {
    this.world = new World(options);
    // The components depend on each other cyclically. A closure stands in for each component that does not
    // exist yet; no closure is called until all components exist.
    const agent = (id: number): Agent => this.agents.agent(id);
    this.invariants = new InvariantChecker(this.world, agent);
    this.agents = new Agents(this.world, this.invariants, {
      migrate: (node, decision) => this.protocol.startMigration(node, decision),
      placed: (node, decision) => this.processes.placed(node, decision),
    });
    this.processes = new ProcessLifecycle(this.world, this.agents, {
      ended: (process) => {
        this.protocol.processEnded(process);
        this.agents.onProcessExited(process);
      },
      launchedRemotely: (process) => this.protocol.launchedRemotely(process),
    });
    this.migrations = new Migrations(this.world, this.agents);
    this.copies = new Copies(this.world, this.invariants, (process) => this.processes.loseProcess(process));
    this.protocol = new ProtocolDriver(this.world, agent, this.copies, this.migrations, this.invariants, {
      agentDies: (node) => this.faults.agentDies(node),
    });
    const faults = [...(options.faults ?? []), ...chaosFaults(options, this.world.rng('chaos'))];
    this.faults = new Faults(
      this.world,
      this.agents,
      this.processes,
      this.migrations,
      this.copies,
      this.protocol,
      this.invariants,
      faults,
    );
    if (options.watch !== undefined) this.world.after(0, WATCH, 0);
    this.agents.start();
  }

  /** Runs until the time limit or, with `untilDone`, until the workload has finished. */
  async run(): Promise<void> {
    const { world, options } = this;
    const { continuations } = this.protocol;
    const { queue } = world;
    const endUs = options.seconds * 1e6;
    while (queue.nextUs() <= endUs && !this.isDone()) {
      queue.pop();
      world.nowUs = queue.timeUs;
      world.counters.events += 1;
      this.dispatch(queue.kind, queue.node, queue.arg, queue.payload);
      if (continuations.isPending) await continuations.settle();
    }
    if (!this.isDone()) world.nowUs = endUs;
    for (const { state } of world.processes.values()) if (state === 'frozen') world.counters.frozenAtEnd += 1;
  }

  private isDone(): boolean {
    return (
      this.options.untilDone === true &&
      this.processes.isExhausted &&
      this.world.processes.size === 0 &&
      this.world.counters.started > 0
    );
  }

  private dispatch(kind: number, node: number, arg: number, payload: unknown): void {
    if (isForAgent(kind)) return this.dispatchToAgent(kind, node, arg, payload);
    switch (kind) {
      case PROCESS_START:
        return this.processes.spawnNext(payload as Arrival);
      case FINISH:
        return this.processes.finish(node, arg);
      case WAKE:
        return this.processes.wake(arg);
      case FLOW:
        return this.protocol.memorySent(payload as Flow, arg);
      case WORK:
        return this.protocol.workEnded(payload as Operation, arg === 1);
      case RESEND:
        return this.protocol.connections.resend(payload as PendingSend);
      case KEEPALIVE:
        return this.protocol.connections.checkKeepalive(payload as string);
      case FAULT:
        return this.faults.applyFault(payload as Fault);
      case REVIVE:
        return this.faults.revive(node, arg === 1);
      case WATCH:
        return this.watch();
    }
  }

  private dispatchToAgent(kind: number, node: number, arg: number, payload: unknown): void {
    const { world } = this;
    const agent = this.agents.agent(node);
    if (!agent.up) return this.handleUndelivered(kind, node, arg);
    // Postpone the events of a stalled agent until the stall ends. Messages wait in order, as they would in a
    // socket buffer, and timers fire late.
    if (agent.stalledUntilUs > world.nowUs)
      return world.queue.push(agent.stalledUntilUs, kind, node, arg, payload);
    if (kind === PROTOCOL_MESSAGE) this.protocol.receiveMessage(node, arg, payload as ProtocolMessage);
    else if (kind !== PROTOCOL_DUE) this.agents.handle(kind, agent, arg, payload);
    else if (arg === agent.generation) this.protocol.tick(node);
  }

  // Handles an event for an agent that is down. If the machine is up, its kernel immediately answers a
  // gossip message, failure detector message or scheduler RPC with a connection reset. Other events are
  // dropped, and a machine that is down sends nothing.
  private handleUndelivered(kind: number, node: number, from: number): void {
    const isMessage = kind === GOSSIP || kind === MEMBERSHIP || kind === CALL;
    if (!isMessage || !this.world.machine(node).up) return;
    const us = this.world.network.send(node, from);
    if (us >= 0) this.world.after(us, RESET, from, node);
  }

  private watch(): void {
    const { world, options } = this;
    if (options.watch === undefined) return;
    const machines = world.machines.slice(1).map((_, index) => world.machine(index + 1));
    options.watch.observe({
      nowMs: world.nowUs / 1000,
      runnable: () => machines.map(({ runnable }) => runnable),
      processes: () => machines.map(({ processes }) => processes.length),
    });
    world.after(options.watch.everyMs * 1000, WATCH, 0);
  }
}
