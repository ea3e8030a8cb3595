// A home node's statement of where its processes run, and as which user. Other nodes use the statement to
// verify the reports of untrusted nodes (agent/cluster/rpc/process-claims.ts).
import type { Placement } from '../../../proto';
import type { AgentContext } from '../../context';
import { idsOf } from '../../platform/linux/proc/credentials';

/** Lists the processes of this node's trees that run on untrusted nodes. */
export function treePlacements({
  peers,
  remoteTrees,
}: Pick<AgentContext, 'peers' | 'remoteTrees'>): Placement[] {
  return remoteTrees.all().flatMap((tree) => {
    const { pid: treeRoot, pids, forkedPids = [], nmigs } = tree.record;
    const node = remoteTrees.liveNodeOf(treeRoot);
    const user = node === undefined || peers.isTrusted(node) ? undefined : tree.user;
    if (user === undefined) return [];
    const { uid, gid } = idsOf(user);
    return [...pids, ...forkedPids].map((pid) => ({ pid, node, uid, gid, treeRoot, nmigs }));
  });
}
