// Memory images on their way: each network card is shared evenly by what goes out of it, and by what comes
// in. A flow gets the smaller of its two shares.
import type { Machine } from './machine';

export interface Flow {
  readonly from: number;
  readonly to: number;
  /** Whatever it is the flow of. */
  readonly owner: unknown;
  bytesLeft: number;
  bytesPerS: number;
  sinceUs: number;
  /** Grows when its end changes: an older event is void. */
  version: number;
}

export class Flows {
  private readonly out = new Map<number, Set<Flow>>();
  private readonly in = new Map<number, Set<Flow>>();

  /** `due` is told whenever the end of a flow becomes known or changes. */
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

  /** It is across, or given up. */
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
