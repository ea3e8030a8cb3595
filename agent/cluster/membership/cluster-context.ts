// What every agent has that is one of a cluster, with root or without. Types only.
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
  /** Its certificate and key: whoever keeps a copy of them hears when there are others. */
  readonly identity: Identity;
  /** Who belongs to the cluster; undefined in one whose nodes are all in the configuration (a lab). */
  readonly roster: Roster | undefined;
  readonly gossip: Gossip;
  /** Number of this run of the agent: grows at each start. */
  readonly epoch: number;
  readonly failpoints: Failpoints;
}
