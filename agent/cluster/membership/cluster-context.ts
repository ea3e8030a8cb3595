// The type of the context that root agents and rootless agents share as members of a cluster.
// `createClusterContext` in membership.ts builds the context.
import type { Gossip } from '../gossip/gossip';
import type { Config } from '../../platform/config/config';
import type { Failpoints } from '../../platform/daemon/failpoints';
import type { Identity } from '../rpc/identity';
import type { Journal, Logger } from '../../platform/daemon/log';
import type { Peers } from '../rpc/peers';
import type { Roster } from '../rpc/roster';

export interface ClusterContext {
  readonly config: Config;
  readonly log: Logger;
  readonly journal: Journal;
  readonly peers: Peers;
  /** This node's certificate and key. Code that caches the pair must listen for the `changed` event. */
  readonly identity: Identity;
  /**
   * The signed list of members. Undefined if the configuration lists all nodes statically, as in a krglab
   * cluster.
   */
  readonly roster: Roster | undefined;
  readonly gossip: Gossip;
  /** The number of this run of the agent, which increases at each start. */
  readonly epoch: number;
  readonly failpoints: Failpoints;
}
