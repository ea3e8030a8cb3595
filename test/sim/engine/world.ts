// The state shared by all components of the cluster simulator: the event queue, the current time, the
// machines, the network, the processes, the trace hash (a digest of the recorded events, for comparing runs)
// and the counters.
import type { Counters, SimulationOptions } from './api';
import { TraceHash } from './hash';
import { Machine, type MachineShape } from './machines/machine';
import { Network } from './machines/network';
import { FINISH } from './event-kinds';
import type { Process } from './machines/process';
import { EventQueue } from './queue';
import { fork, type Rng } from './random';

export class World {
  readonly queue = new EventQueue();
  readonly hash = new TraceHash();
  readonly network: Network;
  /** Indexed by node ID. IDs start at 1, so index 0 is unused. */
  readonly machines: (Machine | undefined)[];
  readonly size: number;
  /** Processes that have not ended, by PID. */
  readonly processes = new Map<number, Process>();
  readonly counters: Counters = {
    events: 0,
    started: 0,
    ended: 0,
    lost: 0,
    abandoned: 0,
    gossips: 0,
    probes: 0,
    messagesLost: 0,
    bytes: 0,
    reserves: 0,
    denied: 0,
    steals: 0,
    migrations: 0,
    frozenAtEnd: 0,
    failedMigrations: 0,
    downtimeMs: 0,
    suspicions: 0,
    falseSuspicions: 0,
    falseDeaths: 0,
    crashes: 0,
    maxTableSize: 0,
    maxRumors: 0,
    maxStreams: 0,
  };
  nowUs = 0;

  constructor(readonly options: SimulationOptions) {
    const shapes: readonly MachineShape[] =
      typeof options.nodes === 'number' ? Array.from({ length: options.nodes }, () => ({})) : options.nodes;
    this.machines = [undefined, ...shapes.map((shape) => new Machine(shape))];
    this.size = shapes.length;
    this.network = new Network(options.seed, options.network ?? {});
  }

  rng(name: string, index = 0): Rng {
    return fork(this.options.seed, name, index);
  }

  machine(node: number): Machine {
    const machine = this.machines[node];
    if (machine === undefined) throw new Error(`there is no node ${node}: nodes are 1 to ${this.size}`);
    return machine;
  }

  /** Schedules an event `us` microseconds from now. */
  after(us: number, kind: number, node: number, arg = 0, payload?: unknown): void {
    this.queue.push(this.nowUs + us, kind, node, arg, payload);
  }

  /** Sends an unreliable message, which the network may drop or duplicate. Nothing is retransmitted. */
  send(kind: number, from: number, to: number, payload: unknown): void {
    const { network } = this;
    const us = network.send(from, to);
    if (us >= 0) this.queue.push(this.nowUs + us, kind, to, from, payload);
    const duplicateUs = network.sendDuplicate(from, to);
    if (duplicateUs >= 0 && us >= 0) this.queue.push(this.nowUs + duplicateUs, kind, to, from, payload);
  }

  /**
   * Schedules the machine's next FINISH event, at which a process exits or goes to sleep. Call this after any
   * change to the machine's running processes or memory use, because such a change invalidates the queued
   * event.
   */
  reschedule(node: number): void {
    const machine = this.machine(node);
    const next = machine.next();
    if (next !== undefined)
      this.queue.push(Math.max(next.atUs, this.nowUs), FINISH, node, machine.finishVersion, undefined);
  }

  /** Adds an event to the trace hash. `traceCode` identifies the kind of event. */
  record(node: number, traceCode: number, ...values: readonly number[]): void {
    const { hash } = this;
    hash.number(this.nowUs);
    hash.number(node * 64 + traceCode);
    for (const value of values) hash.number(value);
  }

  /** Emits a line of the human-readable trace. `text` is evaluated only if tracing is enabled. */
  trace(node: number, text: () => string): void {
    this.options.trace?.(`${(this.nowUs / 1e6).toFixed(3)} n${node} ${text()}`);
  }
}
