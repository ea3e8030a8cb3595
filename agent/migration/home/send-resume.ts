// After a commit: the target is told to let the body run, again until it has heard or the user must be
// answered.
import type { TreeRef } from '../../../proto';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { refusalOfResult } from '../../cluster/rpc/peer-client';

const RESUME_TIMEOUT_MS = 5_000; // then the user hears that it moved, and the target finds out by itself
const RESUME_RETRY_DELAY_MS = 300;

/** False when it has not answered. */
export async function sendResume(
  agent: Pick<ClusterContext, 'log' | 'peers'>,
  node: ClusterNode,
  tree: Required<TreeRef>,
): Promise<boolean> {
  for (const deadlineMs = performance.now() + RESUME_TIMEOUT_MS; performance.now() < deadlineMs;) {
    const refusal = refusalOfResult(
      await agent.peers.call(node.id, 'Resume', tree, deadlineMs - performance.now()),
    );
    if (refusal === undefined) return true;
    agent.log.warn({ pid: tree.pid, refusal }, 'resume request not acknowledged');
    if (refusal.kind === 'not-found') return true; // it died while it was held: joining the relay will tell
    await new Promise((resolve) => setTimeout(resolve, RESUME_RETRY_DELAY_MS));
  }
  return false;
}
