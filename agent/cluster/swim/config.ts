// Settings and defaults of the failure detector, which implements SWIM with the Lifeguard extensions. In the
// formulas, N is the number of nodes that are alive or suspect, including this node. The health score is
// Lifeguard's measure of this node's own slowness, where 0 means healthy. See docs/design/membership.md.

export interface MembershipConfig {
  /**
   * Interval between probes, in ms (SWIM's protocol period T'). This node probes one member per interval, and
   * a probe that has no ack after one interval fails. Both durations are multiplied by (health score + 1).
   *
   * A smaller value detects failures sooner and sends more messages. The value must stay above TCP's minimum
   * retransmission timeout of 200 ms.
   */
  readonly probeIntervalMs: number;
  /**
   * Probe interval for clusters with at most three other nodes, in ms. The interval is shorter than
   * `probeIntervalMs`, because a small cluster has too few probers to rely on one of them picking a failed
   * node soon.
   */
  readonly smallClusterProbeIntervalMs: number;
  /**
   * Time to wait for a direct ack before asking other nodes to probe the target, in ms:
   *
   *   timeout = min(probeIntervalMs, probeTimeoutMs * (health score + 1))
   *
   * A smaller value causes more indirect probes. A larger value leaves the indirect probes less time to
   * succeed.
   */
  readonly probeTimeoutMs: number;
  /**
   * Number of other nodes that are asked to ping a target that missed a direct ping. A larger value makes a
   * false suspicion less likely and sends more messages.
   */
  readonly indirectProbes: number;
  /**
   * Multiplier for the minimum suspicion timeout, which is the time that a suspect has to refute a suspicion
   * before being declared dead:
   *
   *   minimum = max(suspicionMult * probeIntervalMs + suspicionGraceMs,
   *                 suspicionMult * probeIntervalMs * log10(N))
   *
   * A larger value tolerates longer stalls and detects real failures later.
   */
  readonly suspicionMult: number;
  /**
   * Upper bound of the suspicion timeout, as a multiple of the minimum. The timeout starts at this bound and
   * falls as other nodes confirm the suspicion. A larger value means fewer false failures, and slower
   * detection when confirmations do not arrive.
   */
  readonly suspicionMaxMult: number;
  /**
   * Number of additional nodes that must confirm a suspicion before the timeout reaches its minimum. A
   * cluster with fewer than `confirmations + 2` nodes always uses the minimum.
   */
  readonly confirmations: number;
  /**
   * Margin added to the floor of the suspicion timeout, in ms, so that a node that stalls for two seconds can
   * still refute in time. The margin must exceed `probeTimeoutMs / 8`, the delay after which a ping is
   * resent.
   */
  readonly suspicionGraceMs: number;
  /**
   * Multiplier for the number of messages in which this node repeats a rumor (a status update):
   *
   *   retransmits = retransmitMult * ceil(log10(N + 1))
   *
   * A larger value makes a rumor more likely to reach every node, and uses more bandwidth.
   */
  readonly retransmitMult: number;
  /** Maximum number of rumors that piggyback on one ping or ack. */
  readonly maxPiggybackUpdates: number;
  /**
   * Maximum number of rumors in a dedicated `rumors` message. Also the most that are read from any probe
   * message.
   */
  readonly maxStandaloneUpdates: number;
  /**
   * Capacity of the rumor queue. On overflow, the rumors that were sent most often are dropped, and a later
   * full state exchange delivers their content.
   */
  readonly maxRumors: number;
  /**
   * While the rumor queue is not empty, this node sends rumors to `gossipFanout` random peers every
   * `gossipIntervalMs`. A shorter interval or a larger fanout spreads updates faster and sends messages at a
   * higher rate.
   */
  readonly gossipIntervalMs: number;
  readonly gossipFanout: number;
  /**
   * Interval between full state exchanges with one peer, in ms. The exchange repairs missed updates, so a
   * smaller value repairs sooner and uses more bandwidth. `syncIntervalMs()` in dissemination.ts lengthens
   * the interval above 32 nodes.
   */
  readonly syncIntervalMs: number;
  /** Delay before retrying the first full state exchange after startup if no reply arrives, in ms. */
  readonly joinRetryMs: number;
  /**
   * Interval between pings to one dead member, in ms. These pings let the two sides of a healed partition
   * find each other, so a larger value delays the reunion.
   */
  readonly deadProbeIntervalMs: number;
  /**
   * A step that runs more than this many ms after its due time means that this node itself stalled (see
   * stall.ts). The value must exceed the ordinary lateness of a tick, or such ticks would count as stalls.
   */
  readonly stallToleranceMs: number;
  /**
   * Upper bound of the health score. An unhealthy node probes at most `maxHealthScore + 1` times more slowly
   * than a healthy node.
   */
  readonly maxHealthScore: number;
  /** Maximum number of concurrent indirect probes on behalf of other nodes. Further requests are ignored. */
  readonly maxRelays: number;
  /** Maximum number of this node's own unanswered probes. At the limit, no new probe starts. */
  readonly maxProbes: number;
  /** Whether to accept updates about a node that is not in the table and that no `known` event has listed. */
  readonly acceptUnknownNodes: boolean;
}

export { MAX_NODE_ID } from '../../../proto/member-status';

export const DEFAULT_MEMBERSHIP: MembershipConfig = {
  probeIntervalMs: 500,
  smallClusterProbeIntervalMs: 400,
  probeTimeoutMs: 250,
  indirectProbes: 3,
  suspicionMult: 3,
  suspicionMaxMult: 4,
  confirmations: 3,
  suspicionGraceMs: 60,
  retransmitMult: 4,
  maxPiggybackUpdates: 8,
  maxStandaloneUpdates: 32,
  maxRumors: 512,
  gossipIntervalMs: 200,
  gossipFanout: 3,
  syncIntervalMs: 30_000,
  joinRetryMs: 2_000,
  deadProbeIntervalMs: 5_000,
  stallToleranceMs: 200,
  maxHealthScore: 7,
  maxRelays: 64,
  maxProbes: 16,
  acceptUnknownNodes: true,
};
