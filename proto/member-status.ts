// Membership definitions that the failure detector (agent/cluster/swim) and the scheduler share.

/**
 * A node's state in SWIM. A `suspect` node may be alive but receives no guests. A node that has `left` shut
 * down gracefully, so it is neither probed nor reported as failed.
 */
export type MemberStatus = 'alive' | 'suspect' | 'dead' | 'left';

/**
 * Exclusive upper bound of node IDs in SWIM and load gossip. A real cluster has at most 255 nodes
 * (proto/pid.ts), but the simulator runs both protocols with 20,000.
 */
export const MAX_NODE_ID = 65_536;
