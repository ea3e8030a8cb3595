// Detects that a guest's changes to a shared mapping have not reached the home node, whose disk may be full.
// CRIU's dump makes the kernel write the dirty pages back, and the images do not contain those pages. The kernel
// reports a failure only to the program's next msync(2), and a restored copy of the program would never get it.
import { refusal, RefusalError } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import type { NodeProcess } from '../../platform/linux/process-table';
import { sharedWritableMaps } from '../preflight/shared-resources';
import type { TreeFacts } from '../preflight/tree-facts';
import { hasHomeFiles, sandboxRefOf } from '../trees/tree-sandbox';

const RPC_TIMEOUT_MS = 5000;

/**
 * Throws a RefusalError if the writeback of a file that the tree has mapped has failed, during the dump or
 * earlier. Call after the dump. Costs a round trip if the tree has a shared writable mapping on homefs.
 */
export async function assertWrittenBack(
  agent: Pick<AgentContext, 'cgroups' | 'guests' | 'peers'>,
  root: NodeProcess,
  { maps }: Pick<TreeFacts, 'maps'>,
): Promise<void> {
  const mapped = hasHomeFiles(agent, root) ? sharedWritableMaps(maps) : [];
  const sandbox = mapped.length === 0 ? undefined : sandboxRefOf(agent, root);
  if (sandbox === undefined) return;
  const reply = await agent.peers.call(sandbox.home, 'FileLocks', { id: sandbox.id }, RPC_TIMEOUT_MS);
  if (!reply.ok) throw new RefusalError(reply.error);
  const failed = new Set(reply.value.failedWritebacks);
  const map = mapped.find(({ inode }) => failed.has(inode));
  if (map !== undefined) throw new RefusalError(refusal('writeback-failed', { path: map.path }));
}
