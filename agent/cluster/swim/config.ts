// The failure detector's constants, each with its reason.

export interface MembershipConfig {
  /**
   * SWIM's period T', in ms: one member is probed in each. Above TCP's least retransmission time of 200 ms.
   */
  readonly probeIntervalMs: number;
  /**
   * With at most three others this interval counts instead, in ms: there are too few probers to rely on
   * chance.
   */
  readonly smallClusterProbeIntervalMs: number;
  /**
   * How long a ping may take, in ms, before others are asked to try; times (health score + 1), at most T'.
   */
  readonly probeTimeoutMs: number;
  /** How many others are asked to ping a node that does not answer. */
  readonly indirectProbes: number;
  /** A suspicion lasts at least this many T', times log10 of the cluster's size where that is above 1. */
  readonly suspicionMult: number;
  /** Without confirmations by others it lasts this many times longer. */
  readonly suspicionMaxMult: number;
  /** So many other nodes have to suspect it too for the shortest time. */
  readonly confirmations: number;
  /**
   * Added to the shortest suspicion of all, in ms, so that who stalls two seconds is in time: more than the
   * eighth of `probeTimeoutMs` after which a ping is sent again.
   */
  readonly suspicionGraceMs: number;
  /** A rumour is passed on so many times ceil(log10(N + 1)). */
  readonly retransmitMult: number;
  /** Rumours that ride on one ping or ack, and in a message of their own. */
  readonly maxPiggybackUpdates: number;
  readonly maxStandaloneUpdates: number;
  /** Rumours waiting to be passed on; the most told are dropped, and anti-entropy brings them later. */
  readonly maxRumors: number;
  /** While there are rumours they go to `gossipFanout` peers at this interval, in ms. */
  readonly gossipIntervalMs: number;
  readonly gossipFanout: number;
  /**
   * Everything is exchanged with one peer this often, in ms; less often above 32 nodes (`syncIntervalMs()`).
   */
  readonly syncIntervalMs: number;
  /** A first exchange that was not answered is tried again after so long, in ms. */
  readonly joinRetryMs: number;
  /**
   * One of the dead is pinged this often, in ms, so that the halves of a healed partition find each other.
   */
  readonly deadProbeIntervalMs: number;
  /**
   * A step so much later than due, in ms, means that this node itself stood still. Above the agent's tick.
   */
  readonly stallToleranceMs: number;
  /** The largest Lifeguard score: at most (this + 1) times slower. */
  readonly maxHealthScore: number;
  /**
   * Probes of others that are served at one time, and own ones that are open; more are not answered, or not
   * begun.
   */
  readonly maxRelays: number;
  readonly maxProbes: number;
  /** Whether nodes that no `known` event named are taken in when others speak of them. */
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
