// Bandwidth model for the memory transfers (flows) of simulated migrations. Outgoing flows share a network
// card's bandwidth equally, and so do incoming flows. A flow runs at the smaller of its shares at the sender
// and the receiver.
import type { Machine } from './machine';

export interface Flow {
  readonly from: number;
  readonly to: number;
  /** Opaque value that tells the caller which operation the flow belongs to. */
  readonly owner: unknown;
  bytesLeft: number;
  bytesPerS: number;
  sinceUs: number;
  /** Incremented whenever the completion time changes, to invalidate events that are already queued. */
  version: number;
}

export class Flows {
  private readonly out = new Map<number, Set<Flow>>();
  private readonly in = new Map<number, Set<Flow>>();

  /** `onEndScheduled` is called whenever a flow's completion time is computed or changes. */
  constructor(
    private readonly machine: (node: number) => Machine,
    private readonly onEndScheduled: (flow: Flow, atUs: number) => void,
  ) {}

  begin(from: number, to: number, bytes: number, owner: unknown, nowUs: number): Flow {
    const flow: Flow = { from, to, owner, bytesLeft: bytes, bytesPerS: 0, sinceUs: nowUs, version: 0 };
    flowsOf(this.out, from).add(flow);
    flowsOf(this.in, to).add(flow);
    this.rebalance(from, to, nowUs);
    return flow;
  }

  /** Removes a completed or aborted flow, and redistributes its bandwidth. */
  end(flow: Flow, nowUs: number): void {
    flow.version += 1;
    flowsOf(this.out, flow.from).delete(flow);
    flowsOf(this.in, flow.to).delete(flow);
    this.rebalance(flow.from, flow.to, nowUs);
  }

  private rebalance(from: number, to: number, nowUs: number): void {
    for (const flow of new Set([...flowsOf(this.out, from), ...flowsOf(this.in, to)])) {
      flow.bytesLeft = Math.max(0, flow.bytesLeft - (flow.bytesPerS * (nowUs - flow.sinceUs)) / 1e6);
      flow.sinceUs = nowUs;
      const sendRate = this.machine(flow.from).nicBytesPerS / flowsOf(this.out, flow.from).size;
      const receiveRate = this.machine(flow.to).nicBytesPerS / flowsOf(this.in, flow.to).size;
      flow.bytesPerS = Math.min(sendRate, receiveRate);
      flow.version += 1;
      this.onEndScheduled(flow, nowUs + Math.ceil((flow.bytesLeft / flow.bytesPerS) * 1e6));
    }
  }
}

function flowsOf(flows: Map<number, Set<Flow>>, node: number): Set<Flow> {
  const existing = flows.get(node);
  if (existing !== undefined) return existing;
  const created = new Set<Flow>();
  flows.set(node, created);
  return created;
}
