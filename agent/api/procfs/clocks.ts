// Estimates the offsets between the nodes' uptime clocks, so that the cluster-wide /proc (the "view") can
// show all process start times on one clock. The sample with the shortest round trip is kept, because that
// sample best pins down when the other node read its uptime. No I/O.
import type { ClusterNode } from '../../cluster/rpc/member-names';

interface ClockOffset {
  /** The other node's uptime minus this node's uptime. */
  readonly offsetMs: number;
  /** The round-trip time of the call that measured the offset. The error is at most half of this time. */
  readonly roundTripMs: number;
}

// A larger jump in the offset is taken for a reboot, because clocks do not drift this far between samples.
const SAME_BOOT_TOLERANCE_MS = 1000;

export class ViewClocks {
  private readonly offsets = new Map<number, ClockOffset>();

  /**
   * Records the uptime that a node reported. `sentMs` and `receivedMs` are this node's uptime when the
   * request was sent and when the reply arrived.
   */
  recordSample({ id }: Pick<ClusterNode, 'id'>, uptimeMs: number, sentMs: number, receivedMs: number): void {
    const roundTripMs = receivedMs - sentMs;
    const offsetMs = uptimeMs - (sentMs + receivedMs) / 2;
    const previous = this.offsets.get(id);
    const isSameBoot =
      previous !== undefined && Math.abs(previous.offsetMs - offsetMs) < SAME_BOOT_TOLERANCE_MS + roundTripMs;
    const best = isSameBoot && previous.roundTripMs <= roundTripMs ? previous : { offsetMs, roundTripMs };
    this.offsets.set(id, best);
  }

  /**
   * How far the view's clock is ahead of this node's uptime. The view uses the clock of the node that has been up
   * longest.
   */
  get aheadMs(): number {
    return Math.max(0, ...[...this.offsets.values()].map(({ offsetMs }) => offsetMs));
  }

  /** Returns the amount to add to a node's process start times to convert them to the view's clock. */
  shiftMs(node: number): number {
    return this.aheadMs - (this.offsets.get(node)?.offsetMs ?? 0);
  }
}
