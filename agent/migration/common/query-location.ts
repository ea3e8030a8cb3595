// Asks the home node of a process tree (the node where the tree started) where the tree runs. Only the home
// node commits migrations, so its reply resolves every in-doubt state on a source or target node.
import { homeNode } from '../../../proto';
import type { HomeAnswer, TreeRef } from '../protocol/types';
import type { AgentContext } from '../../context';

/**
 * Queries the tree's home node, which may be this node. agent/migration/protocol/in-doubt.ts interprets the
 * reply.
 *
 * @returns undefined if the call fails or the home node does not reply within `timeoutMs`
 */
export async function queryLocation(
  { peers, remoteTrees }: Pick<AgentContext, 'peers' | 'remoteTrees'>,
  { pid, generation }: Pick<TreeRef, 'pid' | 'generation'>,
  timeoutMs: number,
): Promise<HomeAnswer | undefined> {
  const home = homeNode(pid) ?? peers.self.id;
  if (home === peers.self.id) return remoteTrees.locate(pid);
  const reply = await peers.call(home, 'Locate', { pid, generation }, timeoutMs);
  return reply.ok ? reply.value : undefined;
}
