// Placement rules for untrusted nodes, where an attacker may be root. Root's processes never run on an
// untrusted node, and a process on an untrusted node may migrate only to its home node.
import { refusal, type Refusal } from '../../../proto/errors';
import type { NodeSets } from '../../../proto/node-sets';
import { homeOf } from '../../../proto/pid';
import type { ClusterNode } from './member-names';
import type { Peers } from './peers';

type Cluster = Pick<Peers, 'nodes' | 'self'>;

/**
 * Applies the rules for untrusted nodes to a process's node sets (the allow and deny lists that its user
 * chose). On an untrusted node, the allow list is replaced with this node and the process's home node.
 */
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

/**
 * Returns a refusal if the rules for untrusted nodes forbid sending a process whose home is this node to
 * `target`. The rules apply to all requesters, including root.
 */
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
