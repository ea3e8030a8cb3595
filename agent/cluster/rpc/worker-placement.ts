// Placement rules for workers: members, such as netboot PCs, that run the processes of other nodes' users. A worker
// runs nothing of root's, and is no home node, so a process that starts on a worker stays there. The rules guard
// against accidents, such as a PC that is switched off. They do not contain a hostile worker.
import { refusal, type Refusal } from '../../../proto/errors';
import type { NodeSets } from '../../../proto/node-sets';
import { homeOf } from '../../../proto/pid';
import type { ClusterNode } from './member-names';
import type { Peers } from './peers';

type Cluster = Pick<Peers, 'nodes' | 'self'>;

/**
 * Narrows the node sets of process `pid` (the allow and deny lists that its user chose), so that a scheduler proposes
 * no target that `workerTargetRefusal` would refuse.
 *
 * @param isRoots returns whether the process belongs to root; called only if the cluster has a worker
 */
export function applyWorkerRestrictions(
  sets: NodeSets,
  { nodes, self }: Cluster,
  pid: number,
  isRoots: () => boolean,
): NodeSets {
  if (self.isWorker === true && (homeOf(pid) ?? self.id) === self.id) return { ...sets, allow: [self.id] };
  const workers = nodes.flatMap(({ id, isWorker }) => (isWorker === true ? id : []));
  return workers.length > 0 && isRoots() ? { ...sets, deny: [...(sets.deny ?? []), ...workers] } : sets;
}

/** Returns the node sets of the task `pid`, which exclude all other workers. */
export function taskNodeSets(peers: Cluster, pid: number): NodeSets {
  return applyWorkerRestrictions({}, peers, pid, () => true);
}

/**
 * Returns a refusal if this node, as the home node, may not send a process tree or a task to `target`. The rules apply
 * to all requesters, including root.
 *
 * @param subject `root` for a tree of root, and `user` for any other tree
 */
export function workerTargetRefusal(
  { self }: Pick<Peers, 'self'>,
  target: ClusterNode,
  subject: 'user' | 'root' | 'task',
): Refusal | undefined {
  const node = target.name;
  if (target.id === self.id) return undefined;
  if (self.isWorker === true) return refusal('worker-not-home', { source: self.name, node });
  if (target.isWorker !== true || subject === 'user') return undefined;
  return refusal(subject === 'root' ? 'root-on-worker' : 'task-on-worker', { node });
}
