// Records when each simulated node was unreachable, and why. The loss checker (copies.ts) uses this history
// to decide whether other nodes were justified in declaring the node dead. Network partitions are recorded
// under the pseudo node ID 0.

/** How far back outages count: twice the protocol's one-minute timeout for a silent node. */
const WINDOW_US = 120_000_000;

interface Outage {
  readonly fromUs: number;
  untilUs: number;
}

export class Outages {
  private readonly byNode = new Map<number, Outage[]>();
  private readonly open = new Map<string, Outage>();

  /**
   * Starts an outage of a node. The outage lasts until `untilUs` or, by default, until `end` is called with
   * the same cause.
   */
  begin(node: number, cause: string, fromUs: number, untilUs = Infinity): void {
    const key = `${cause} ${node}`;
    if (untilUs === Infinity && this.open.has(key)) return;
    const outage = { fromUs, untilUs };
    const recent = (this.byNode.get(node) ?? []).filter((outage) => outage.untilUs > fromUs - WINDOW_US);
    this.byNode.set(node, [...recent, outage]);
    if (untilUs === Infinity) this.open.set(key, outage);
  }

  end(node: number, cause: string, nowUs: number): void {
    const outage = this.open.get(`${cause} ${node}`);
    if (outage !== undefined) outage.untilUs = nowUs;
    this.open.delete(`${cause} ${node}`);
  }

  /** Ends the open outages with the given cause on all nodes. */
  endAll(cause: string, nowUs: number): void {
    for (const key of [...this.open.keys()])
      if (key.startsWith(`${cause} `)) this.end(Number(key.slice(cause.length + 1)), cause, nowUs);
  }

  /**
   * Returns how long the node was unreachable during the last two minutes, in microseconds. Overlapping
   * outages are each counted in full.
   */
  recentUs(node: number, nowUs: number): number {
    return (this.byNode.get(node) ?? []).reduce(
      (sum, { fromUs, untilUs }) =>
        sum + Math.max(0, Math.min(untilUs, nowUs) - Math.max(fromUs, nowUs - WINDOW_US)),
      0,
    );
  }
}
