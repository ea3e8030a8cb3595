// Resolves an in-doubt migration on the target node. When no decision about an incoming process tree arrives,
// the target queries the tree's home node, which coordinates the migration.
import { decidePaused, type PausedVerdict } from '../protocol/in-doubt';
import type { AgentContext } from '../../context';
import { awakeMs } from '../../platform/daemon/awake-clock';
import { queryLocation } from '../common/query-location';
import { toPendingRef, type IncomingTree } from './incoming-tree';

type Dependencies = Pick<AgentContext, 'config' | 'peers' | 'remoteTrees'>;

const RPC_TIMEOUT_MS = 2000;

/**
 * Queries the home node once, and returns whether to resume, abort or keep waiting. Updates
 * `incomingTree.silentSinceMs`.
 */
export async function queryHomeForVerdict(
  agent: Dependencies,
  incomingTree: IncomingTree,
): Promise<PausedVerdict> {
  const { generation } = incomingTree;
  const { peers, config } = agent;
  const answer = await queryLocation(agent, incomingTree, RPC_TIMEOUT_MS);
  incomingTree.silentSinceMs = answer === undefined ? (incomingTree.silentSinceMs ?? awakeMs()) : undefined;
  const silentMs = awakeMs() - (incomingTree.silentSinceMs ?? awakeMs());
  return decidePaused(
    { node: peers.self.id, generation, isPaused: toPendingRef(incomingTree).isPaused },
    answer,
    silentMs,
    1000 * config.limits.home_timeout_s,
  );
}
