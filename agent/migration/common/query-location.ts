// The question that settles every doubt about a unit: its home is asked where it is.
import { homeNode } from '../../../proto';
import type { HomeAnswer, TreeRef } from '../protocol/types';
import type { AgentContext } from '../../context';

/**
 * What the home of a unit says of it (agent/migration/protocol/in-doubt.ts judges that); undefined when it does not
 * answer within `limitMs`.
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
