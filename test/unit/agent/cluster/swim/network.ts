// A few failure detectors on one virtual clock, and a network between them that tests can spoil. It knows
// nothing of what the right answer is: it delivers, delays, loses and stops as it is told.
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
  /** The order of the happening that wakes it next. */
  wakeOrder: number;
  stalledUntilMs: number;
  inbox: { from: number; message: MembershipMessage }[];
}

export interface NetworkOptions {
  readonly size: number;
  readonly seed?: number;
  readonly loss?: number;
  /** Between half and twice this, in ms. */
  readonly delayMs?: number;
  /** How often the caller ticks, as an agent does; 0: exactly when due. */
  readonly tickMs?: number;
  readonly config?: Partial<MembershipConfig>;
}

export class Network {
  now = 0;
  readonly changes: StatusChange[] = [];
  readonly sent: { atMs: number; from: number; to: number; message: MembershipMessage }[] = [];
  /** Answers whether a message is lost on its way; tests replace it. */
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

  /** Starts the agent of a node, or starts it anew; `bootId` changes when the node was rebooted. */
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

  /** The node vanishes without a word. With `reset` its peers see their connections break a moment later. */
  crash(id: number, reset = false): void {
    this.nodeOf(id).up = false;
    if (!reset) return;
    for (const peer of this.ids.filter((other) => other !== id))
      this.schedule(1, () => this.send(peer, { kind: 'reset', nodeId: id }));
  }

  /**
   * The agent does nothing for so long; what is sent to it waits. Its timers run before it reads, as in Node.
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

  /** Lets virtual time pass. */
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

  /** What each living node but itself believes of `about`, without repetitions. */
  statusesOf(subject: number): (MemberStatus | undefined)[] {
    const others = this.ids.filter((id) => id !== subject && this.nodeOf(id).up);
    return [...new Set(others.map((id) => this.status(id, subject)))];
  }

  changesTo(status: MemberStatus, subject?: number): StatusChange[] {
    return this.changes.filter(
      (change) => change.status === status && (subject === undefined || change.nodeId === subject),
    );
  }

  /** Runs something after so long; returns its number. */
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
    this.queue.splice(low, 0, scheduled); // latest first, so that the next is popped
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
    this.nodeOf(id).wakeOrder = order; // an earlier one that is still to come counts no more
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
