// A simulated network of SWIM failure detectors on one virtual clock, into which tests inject faults. The
// simulator checks nothing itself: it delivers, delays and drops messages, and starts, stalls and stops
// nodes, as a test directs.
import { DEFAULT_MEMBERSHIP, type MembershipConfig } from '../../../../../agent/cluster/swim/config';
import type {
  MemberStatus,
  MembershipEffect,
  MembershipEvent,
  MembershipMessage,
} from '../../../../../agent/cluster/swim/messages';
import { membershipStep } from '../../../../../agent/cluster/swim/failure-detector';
import { createMembership, statusOf, type MembershipState } from '../../../../../agent/cluster/swim/state';
import { mulberry32 } from '../../../../helpers/random';

export type StatusChange = Extract<MembershipEffect, { kind: 'changed' }> & {
  readonly atMs: number;
  readonly observer: number;
};

interface ScheduledEvent {
  readonly atMs: number;
  readonly order: number;
  readonly run: () => void;
}

interface Node {
  state: MembershipState;
  up: boolean;
  /** The `order` of the scheduled event that delivers the node's next tick. */
  wakeOrder: number;
  stalledUntilMs: number;
  inbox: { from: number; message: MembershipMessage }[];
}

export interface NetworkOptions {
  readonly size: number;
  readonly seed?: number;
  readonly loss?: number;
  /** Nominal latency in ms. Each message takes between half and twice this value. */
  readonly delayMs?: number;
  /** Interval between ticks, as in a real agent. With 0, each tick occurs exactly when due. */
  readonly tickMs?: number;
  readonly config?: Partial<MembershipConfig>;
}

/**
 * A simulated cluster of nodes 1 to `size`, all started by the constructor. Runs are deterministic for a
 * given seed.
 */
export class Network {
  now = 0;
  readonly changes: StatusChange[] = [];
  readonly sent: { atMs: number; from: number; to: number; message: MembershipMessage }[] = [];
  /** Returns whether messages from one node to another are dropped. Tests replace this function. */
  isPartitioned: (from: number, to: number) => boolean = () => false;
  readonly rng: () => number;
  private readonly nodes = new Map<number, Node>();
  private queue: ScheduledEvent[] = [];
  private lastOrder = 0;
  private readonly config: MembershipConfig;

  constructor(private readonly options: NetworkOptions) {
    this.rng = mulberry32(options.seed ?? 1);
    this.config = { ...DEFAULT_MEMBERSHIP, ...options.config };
    for (let id = 1; id <= options.size; id += 1) this.start(id);
  }

  get ids(): number[] {
    return [...this.nodes.keys()];
  }

  /**
   * Starts or restarts the agent of a node, which initially knows nodes 1 to `knownCount`. Pass a new
   * `bootId` to simulate a reboot.
   */
  start(
    id: number,
    bootEpoch = 1,
    bootId = `boot-${id}`,
    knownCount = Math.max(this.options.size, id),
  ): void {
    const known = Array.from({ length: knownCount }, (_, index) => index + 1);
    const state = createMembership(this.config, { nodeId: id, bootEpoch, bootId }, this.now);
    this.nodes.set(id, { state, up: true, wakeOrder: 0, stalledUntilMs: 0, inbox: [] });
    this.send(id, { kind: 'known', nodeIds: known });
    this.wake(id, this.rng() * 50);
  }

  /** Stops a node without a leave message. With `reset`, the peers see their connections reset 1 ms later. */
  crash(id: number, reset = false): void {
    this.nodeOf(id).up = false;
    if (!reset) return;
    for (const peer of this.ids.filter((other) => other !== id))
      this.schedule(1, () => this.send(peer, { kind: 'reset', nodeId: id }));
  }

  /**
   * Pauses a node's agent for `ms` and queues its incoming messages. On resuming, the agent runs its timers
   * before reading the queue, as in Node.js.
   */
  stall(id: number, ms: number): void {
    this.nodeOf(id).stalledUntilMs = this.now + ms;
    this.schedule(ms, () => {
      const node = this.nodeOf(id);
      if (this.now < node.stalledUntilMs) return;
      this.send(id, { kind: 'tick' });
      for (const { from, message } of node.inbox.splice(0)) this.send(id, { kind: 'message', from, message });
      this.wake(id, 0);
    });
  }

  send(id: number, event: MembershipEvent): void {
    const node = this.nodes.get(id);
    if (node === undefined || !node.up) return;
    if (this.now < node.stalledUntilMs) {
      if (event.kind === 'message') node.inbox.push(event);
      return;
    }
    const step = membershipStep(node.state, event, this.now, this.rng);
    const isSooner = step.nextDueMs < node.state.dueMs;
    node.state = step.state;
    for (const effect of step.effects) this.applyEffect(id, effect);
    if ((this.options.tickMs ?? 0) === 0 && isSooner && event.kind !== 'tick')
      this.wake(id, step.nextDueMs - this.now);
  }

  /** Advances virtual time by `ms`, and runs all events that become due. */
  run(ms: number): void {
    const end = this.now + ms;
    for (let next = this.next(end); next !== undefined; next = this.next(end)) {
      this.now = next.atMs;
      next.run();
    }
    this.now = end;
  }

  isUp(id: number): boolean {
    return this.nodeOf(id).up;
  }

  status(observer: number, subject: number): MemberStatus | undefined {
    return statusOf(this.nodeOf(observer).state, subject);
  }

  state(id: number): MembershipState {
    return this.nodeOf(id).state;
  }

  /** Returns the distinct statuses that the other running nodes assign to `subject`. */
  statusesOf(subject: number): (MemberStatus | undefined)[] {
    const others = this.ids.filter((id) => id !== subject && this.nodeOf(id).up);
    return [...new Set(others.map((id) => this.status(id, subject)))];
  }

  changesTo(status: MemberStatus, subject?: number): StatusChange[] {
    return this.changes.filter(
      (change) => change.status === status && (subject === undefined || change.nodeId === subject),
    );
  }

  /** Schedules `run` after `ms` of virtual time. Returns the event's unique `order` number. */
  schedule(ms: number, run: () => void): number {
    const scheduled = { atMs: this.now + ms, order: (this.lastOrder += 1), run };
    let low = 0;
    let high = this.queue.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      const other = this.queue[middle];
      if (other !== undefined && other.atMs > scheduled.atMs) low = middle + 1;
      else high = middle;
    }
    this.queue.splice(low, 0, scheduled); // sorted latest first, so pop() yields the next event
    return scheduled.order;
  }

  private wake(id: number, afterMs: number): void {
    const order = this.schedule(Math.max(0, afterMs), () => {
      const node = this.nodeOf(id);
      if (node.wakeOrder !== order || !node.up || this.now < node.stalledUntilMs) return;
      this.send(id, { kind: 'tick' });
      const { tickMs = 0 } = this.options;
      const due = tickMs > 0 ? tickMs : node.state.dueMs - this.now;
      if (due !== Infinity && due > 0) this.wake(id, due);
    });
    this.nodeOf(id).wakeOrder = order; // supersedes any wake-up that is still pending
  }

  private applyEffect(from: number, effect: MembershipEffect): void {
    if (effect.kind === 'changed') {
      this.changes.push({ ...effect, atMs: this.now, observer: from });
      return;
    }
    const { to, message } = effect;
    this.sent.push({ atMs: this.now, from, to, message });
    if (this.isPartitioned(from, to) || this.rng() < (this.options.loss ?? 0)) return;
    const delay = (this.options.delayMs ?? 0.2) * (0.5 + 1.5 * this.rng());
    this.schedule(delay, () => this.send(to, { kind: 'message', from, message }));
  }

  private next(end: number): ScheduledEvent | undefined {
    const last = this.queue.at(-1);
    return last !== undefined && last.atMs <= end ? this.queue.pop() : undefined;
  }

  private nodeOf(id: number): Node {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`the network has no node ${id}`);
    return node;
  }
}
