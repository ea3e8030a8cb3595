// Checks a migration's target against the node sets of a process tree. A node set lists the nodes on which a
// user allows or forbids a process to run (`krgadm allow` and `krgadm deny`).
import type { Refusal, TreeDescription__Output } from '../../../proto';
import { decodeSets } from '../../../proto/capability-cgroup';
import { ANYWHERE, mayRunOn, formatNodeSets } from '../../../proto/node-sets';
import { refusal } from '../../../proto/errors';
import type { ClusterNode } from '../../cluster/rpc/member-names';

interface DescribedTree {
  readonly processes: readonly Pick<
    TreeDescription__Output['processes'][number],
    'pid' | 'comm' | 'capabilities'
  >[];
}
type NodeNameLookup = (node: number) => string;

/**
 * Returns a refusal if any process of the tree may not run on `node`, and undefined otherwise. Node sets also
 * apply to manual migrations.
 */
export function checkAffinity(
  { processes }: DescribedTree,
  node: Pick<ClusterNode, 'id' | 'name'>,
  nodeName: NodeNameLookup,
): Refusal | undefined {
  for (const [index, { pid, comm, capabilities }] of processes.entries()) {
    const sets = decodeSets(capabilities)?.nodes ?? ANYWHERE;
    if (mayRunOn(sets, node.id)) continue;
    const undo =
      sets.deny?.includes(node.id) === true ? `krgadm deny ${pid} none` : `krgadm allow ${pid} all`;
    const subject = index === 0 ? `process ${pid}` : `child ${pid} (${comm})`;
    return refusal('node-not-allowed', {
      subject,
      node: node.name,
      sets: formatNodeSets(sets, nodeName) ?? '',
      undo,
    });
  }
  return undefined;
}
