// How the clocks of the nodes stand to each other, so that a start time means the same everywhere. The answer
// that was fastest tells best when a node read its uptime. Pure.

interface ClockOffset {
  /** A node's uptime less that of this node. */
  readonly offsetMs: number;
  /** How long the call took from which it is known: it is right within half of that. */
  readonly roundTripMs: number;
}

const SAME_BOOT_TOLERANCE_MS = 1000; // clocks of machines that were not rebooted do not part by more in a while

export class ViewClocks {
  private readonly offsets = new Map<number, ClockOffset>();

  /** A node answered with its uptime; our own was this when it was asked and when the answer was there. */
  recordSample(node: number, uptimeMs: number, sentMs: number, receivedMs: number): void {
    const roundTripMs = receivedMs - sentMs;
    const offsetMs = uptimeMs - (sentMs + receivedMs) / 2;
    const previous = this.offsets.get(node);
    const isSameBoot =
      previous !== undefined && Math.abs(previous.offsetMs - offsetMs) < SAME_BOOT_TOLERANCE_MS + roundTripMs;
    if (!isSameBoot || roundTripMs < previous.roundTripMs) this.offsets.set(node, { offsetMs, roundTripMs });
  }

  /**
   * By how much the clock of the view, that of the node that has been up longest, is ahead of this node's.
   */
  get aheadMs(): number {
    return Math.max(0, ...[...this.offsets.values()].map(({ offsetMs }) => offsetMs));
  }

  /** What must be added to the start times of a node to have them on the clock of the view. */
  shiftMs(node: number): number {
    return this.aheadMs - (this.offsets.get(node)?.offsetMs ?? 0);
  }
}
