// Placement rules for untrusted nodes, where an attacker may be root. A process runs on an untrusted node
// only after an opt-in by its user or by the administrator. Root's processes and tasks never run there. An
// untrusted node may send a process only to the process's home node.
import { refusal, type Refusal } from '../../../proto/errors';
import type { NodeSets } from '../../../proto/node-sets';
import { homeOf } from '../../../proto/pid';
import type { ClusterNode } from './member-names';
import type { Peers } from './peers';

type Cluster = Pick<Peers, 'nodes' | 'self'>;

/**
 * Applies the rules for untrusted nodes to a process's node sets (the allow and deny lists that its user
 * chose), so that a scheduler proposes no target that the home node would refuse. On an untrusted node, the
 * allow list is replaced with this node and the process's home node.
 *
 * @param hasOptIn returns whether the process may run on untrusted nodes; called only if there is such a node
 */
export function applyUntrustedRestrictions(
  sets: NodeSets,
  { nodes, self }: Cluster,
  pid: number,
  hasOptIn: () => boolean = () => false,
): NodeSets {
  if (self.isUntrusted === true) return { ...sets, allow: [...new Set([self.id, homeOf(pid) ?? self.id])] };
  const untrustedIds = nodes.filter(({ isUntrusted }) => isUntrusted === true).map(({ id }) => id);
  return untrustedIds.length === 0 || hasOptIn()
    ? sets
    : { ...sets, deny: [...(sets.deny ?? []), ...untrustedIds] };
}

/** A process tree or a task whose home is this node. `root` is a tree of root, and `user` any other tree. */
export type PlacementSubject =
  | { readonly kind: 'root' | 'task' }
  | { readonly kind: 'user'; readonly pid: number; readonly hasOptIn: boolean };

/**
 * Returns a refusal if the rules for untrusted nodes forbid sending `subject` to `target`. The rules apply to
 * all requesters, including root.
 */
export function untrustedTargetRefusal(
  { self }: Pick<Peers, 'self'>,
  target: ClusterNode,
  subject: PlacementSubject,
): Refusal | undefined {
  const node = target.name;
  if (target.id === self.id) return undefined;
  if (self.isUntrusted === true) return refusal('source-untrusted', { source: self.name, node });
  if (target.isUntrusted !== true) return undefined;
  if (subject.kind !== 'user')
    return refusal(subject.kind === 'root' ? 'root-on-untrusted-node' : 'task-on-untrusted-node', { node });
  return subject.hasOptIn ? undefined : refusal('untrusted-needs-opt-in', { node, pid: subject.pid });
}
