// Applies faults and other external events to the simulated cluster: crashes, stalls, partitions, clock
// jumps, memory shortages and configuration changes. Also restarts crashed machines and agents.
import type { Agents } from '../agents/agents';
import type { Fault } from '../api';
import type { ProcessLifecycle } from './process-lifecycle';
import type { InvariantChecker } from '../checks/invariants';
import { FAULT, RESET, REVIVE } from '../event-kinds';
import type { Copies } from '../moves/copies';
import type { ProtocolDriver } from '../moves/protocol-driver';
import type { Migrations } from '../moves/migrations';
import { between, type Rng } from '../random';
import type { World } from '../world';

const TRACE_FAULT = 13;

export class Faults {
  private readonly rng: Rng;

  constructor(
    private readonly world: World,
    private readonly agents: Agents,
    private readonly processes: ProcessLifecycle,
    private readonly migrations: Migrations,
    private readonly copies: Copies,
    private readonly protocol: ProtocolDriver,
    private readonly invariants: InvariantChecker,
    list: readonly Fault[],
  ) {
    this.rng = world.rng('deaths');
    for (const fault of list)
      world.queue.push(
        Math.round(fault.atMs * 1000),
        FAULT,
        'node' in fault ? (fault.node ?? 0) : 0,
        0,
        fault,
      );
  }

  applyFault(fault: Fault): void {
    const { world } = this;
    world.record('node' in fault ? (fault.node ?? 0) : 0, TRACE_FAULT);
    world.hash.text(fault.kind);
    world.trace('node' in fault ? (fault.node ?? 0) : 0, () => `fault: ${JSON.stringify(fault)}`);
    switch (fault.kind) {
      case 'crash':
        return this.crash(fault.node, fault.backAfterMs);
      case 'agent-crash':
        return this.agentCrash(fault.node, fault.backAfterMs);
      case 'stall':
        return this.stall(fault.node, fault.forMs);
      case 'leave':
        this.agents.failureDetectors.stepDetector(this.agents.agent(fault.node), { kind: 'leave' });
        return this.invariants.detections.recordLeave(fault.node);
      case 'event':
        return this.sendEvent(fault);
      default:
        return this.applyEnvironmentFault(fault);
    }
  }

  /** Restarts a crashed agent and, if `rebooted` is set, its machine. */
  revive(node: number, rebooted: boolean): void {
    const { world, agents, invariants } = this;
    if (agents.agent(node).up) return;
    this.copies.outages.end(node, 'dead', world.nowUs);
    if (rebooted) world.machine(node).up = true;
    if (!world.machine(node).up) return;
    invariants.detections.recordReturn(node);
    agents.restart(node, rebooted);
    this.protocol.startAgent(node, rebooted);
  }

  private applyEnvironmentFault(fault: Fault): void {
    const { world } = this;
    const { network } = world;
    switch (fault.kind) {
      case 'partition':
        return this.partition(fault);
      case 'heal':
        for (const cause of ['partition', 'clogged']) this.copies.outages.endAll(cause, world.nowUs);
        return network.heal();
      case 'clog':
        return this.clog(fault.node, fault.delayMs);
      case 'network':
        network.loss = fault.loss ?? network.loss;
        network.duplication = fault.duplication ?? network.duplication;
        network.reorder = fault.reorder ?? network.reorder;
        return;
      case 'clock-jump':
        this.invariants.detections.clocksJumped = true;
        return this.agents.agent(fault.node).clock.jump(world.nowUs, fault.byMs);
      case 'interactive':
        world.machine(fault.node).hasInteractiveUser = fault.present;
        return;
      case 'memory':
        world.machine(fault.node).advance(world.nowUs);
        world.machine(fault.node).otherBytes = fault.bytes;
        world.machine(fault.node).finishVersion += 1;
        return world.reschedule(fault.node);
    }
  }

  private partition({ from, to, oneWay }: Extract<Fault, { kind: 'partition' }>): void {
    const { network, nowUs } = this.world;
    this.copies.outages.begin(0, 'partition', nowUs);
    network.partition(from, to);
    if (oneWay !== true) network.partition(to, from);
  }

  private clog(node: number, delayMs: number): void {
    const { outages } = this.copies;
    if (delayMs > 0) outages.begin(node, 'clogged', this.world.nowUs);
    else outages.end(node, 'clogged', this.world.nowUs);
    this.world.network.clog(node, delayMs);
  }

  private sendEvent({ node, event }: Extract<Fault, { kind: 'event' }>): void {
    if (node !== undefined) return this.agents.stepScheduler(node, event);
    for (let id = 1; id <= this.world.size; id += 1) this.agents.stepScheduler(id, event);
  }

  /**
   * Crashes an agent between two effects (such as sending a message or writing a record) of the migration
   * protocol. The agent restarts within 3 s.
   */
  agentDies(node: number): void {
    this.agentCrash(node, between(this.rng, 100, 3_000));
  }

  private crash(node: number, backAfterMs: number | undefined): void {
    const { world } = this;
    const machine = world.machine(node);
    if (!machine.up) return;
    if (this.agents.agent(node).up) this.invariants.detections.recordCrash(node);
    this.stopAgent(node);
    machine.up = false;
    const running = [...machine.processes];
    machine.clear(world.nowUs);
    for (const process of running)
      Object.assign(process, { state: 'frozen', runningAt: 0, node: 0, slot: -1 });
    this.copies.nodeLost(node, running);
    if (backAfterMs !== undefined) world.after(Math.round(backAfterMs * 1000), REVIVE, node, 1);
  }

  // The kernel closes the connections of a crashed agent, so the agent's peers notice the crash immediately.
  private agentCrash(node: number, backAfterMs: number | undefined): void {
    const { world } = this;
    const agent = this.agents.agent(node);
    if (!agent.up) return;
    this.invariants.detections.recordCrash(node);
    for (const peer of agent.streams?.streams ?? []) {
      const us = world.network.send(node, peer);
      if (us >= 0) world.after(us, RESET, peer, node);
    }
    this.stopAgent(node);
    this.protocol.connections.closeConnections(node);
    if (backAfterMs !== undefined) world.after(Math.round(backAfterMs * 1000), REVIVE, node, 0);
  }

  private stopAgent(node: number): void {
    const agent = this.agents.agent(node);
    if (!agent.up) return;
    agent.up = false;
    this.copies.outages.begin(node, 'dead', this.world.nowUs);
    this.processes.agentLost(node);
    this.migrations.agentLost(node);
    this.protocol.stopAgent(node);
  }

  private stall(node: number, forMs: number): void {
    const agent = this.agents.agent(node);
    agent.stalledUntilUs = Math.max(agent.stalledUntilUs, this.world.nowUs + Math.round(forMs * 1000));
    this.copies.outages.begin(node, 'still', this.world.nowUs, agent.stalledUntilUs);
  }
}
