// Which programs go to hosts, machines at which anybody may be root (member-names.ts): those of users, never root's;
// and what runs on a host goes nowhere but home.
import { refusal, type Refusal } from '../../../proto/errors';
import type { NodeSets } from '../../../proto/node-sets';
import { homeOf } from '../../../proto/pid';
import type { ClusterNode } from './member-names';
import type { Peers } from './peers';

type Cluster = Pick<Peers, 'nodes' | 'self'>;

/** Where a program may run that may run on these nodes as far as its user goes. */
export function applyUntrustedRestrictions(
  sets: NodeSets,
  { nodes, self }: Cluster,
  { pid, isRootOwned }: { readonly pid: number; readonly isRootOwned: boolean },
): NodeSets {
  if (self.isUntrusted === true) return { ...sets, allow: [...new Set([self.id, homeOf(pid) ?? self.id])] };
  const untrustedIds = isRootOwned
    ? nodes.filter(({ isUntrusted }) => isUntrusted === true).map(({ id }) => id)
    : [];
  return untrustedIds.length === 0 ? sets : { ...sets, deny: [...(sets.deny ?? []), ...untrustedIds] };
}

/** Why a program of this home does not go to a node, whoever wants it; undefined: it may. */
export function untrustedTargetRefusal(
  { self }: Pick<Peers, 'self'>,
  target: ClusterNode,
  isRootOwned: boolean,
): Refusal | undefined {
  if (target.id === self.id) return undefined;
  if (self.isUntrusted === true) return refusal('source-untrusted', { source: self.name, node: target.name });
  return target.isUntrusted === true && isRootOwned
    ? refusal('root-on-untrusted-node', { node: target.name })
    : undefined;
}
