// Placement rules for untrusted nodes, where an attacker may be root. A process runs on an untrusted node
// only if its home node has set `untrusted.mode`, and only after an opt-in by its user or by the administrator.
// Root's processes and tasks never run there. An untrusted node may send a process only to the process's home node.
import { refusal, type Refusal } from '../../../proto/errors';
import type { NodeSets } from '../../../proto/node-sets';
import { homeOf } from '../../../proto/pid';
import type { Config } from '../../platform/config/config';
import type { ClusterNode } from './member-names';
import type { Peers } from './peers';

interface Cluster {
  readonly peers: Pick<Peers, 'nodes' | 'self'>;
  readonly config: { readonly untrusted: Pick<Config['untrusted'], 'mode'> };
}

/**
 * Applies the rules for untrusted nodes to a process's node sets (the allow and deny lists that its user
 * chose), so that a scheduler proposes no target that the home node would refuse. On an untrusted node, the
 * allow list is replaced with this node and the process's home node.
 *
 * @param hasOptIn returns whether the process may run on untrusted nodes; called only if there is such a node
 */
export function applyUntrustedRestrictions(
  sets: NodeSets,
  { peers: { nodes, self }, config }: Cluster,
  pid: number,
  hasOptIn: () => boolean,
): NodeSets {
  if (self.isUntrusted === true) return { ...sets, allow: [...new Set([self.id, homeOf(pid) ?? self.id])] };
  const untrustedIds = nodes.filter(({ isUntrusted }) => isUntrusted === true).map(({ id }) => id);
  return untrustedIds.length === 0 || (config.untrusted.mode !== 'off' && hasOptIn())
    ? sets
    : { ...sets, deny: [...(sets.deny ?? []), ...untrustedIds] };
}

/** Returns the node sets of the task `pid`, which exclude all other untrusted nodes. */
export function taskNodeSets(peers: Cluster['peers'], pid: number): NodeSets {
  return applyUntrustedRestrictions({}, { peers, config: { untrusted: { mode: 'off' } } }, pid, () => false);
}

/**
 * A process tree or a task whose home is this node. `root` is a tree of root, and `user` any other tree. `mode` is
 * this node's `untrusted.mode`.
 */
export type PlacementSubject =
  | { readonly kind: 'root' | 'task' }
  | {
      readonly kind: 'user';
      readonly pid: number;
      readonly hasOptIn: boolean;
      readonly mode: Config['untrusted']['mode'];
    };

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
  if (subject.mode === 'off') return refusal('untrusted-nodes-off', { node, home: self.name });
  return subject.hasOptIn ? undefined : refusal('untrusted-needs-opt-in', { node, pid: subject.pid });
}
