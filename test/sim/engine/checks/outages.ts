// When which node could not be heard, by whoever made it so: what excuses others for giving it up. Node 0
// stands for cuts of the network.

/** How far back it is asked, in microseconds: the product's minute of patience twice. */
const WINDOW_US = 120_000_000;

interface Outage {
  readonly fromUs: number;
  untilUs: number;
}

export class Outages {
  private readonly byNode = new Map<number, Outage[]>();
  private readonly open = new Map<string, Outage>();

  /** It is not heard from now on for that reason, until `end` or for as long as is said. */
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

  /** All silences for that reason are over. */
  endAll(cause: string, nowUs: number): void {
    for (const key of [...this.open.keys()])
      if (key.startsWith(`${cause} `)) this.end(Number(key.slice(cause.length + 1)), cause, nowUs);
  }

  /**
   * Microseconds of the last two minutes in which a node could not be heard; what happened at once counts
   * twice.
   */
  recentUs(node: number, nowUs: number): number {
    return (this.byNode.get(node) ?? []).reduce(
      (sum, { fromUs, untilUs }) =>
        sum + Math.max(0, Math.min(untilUs, nowUs) - Math.max(fromUs, nowUs - WINDOW_US)),
      0,
    );
  }
}
