// The Resume step of a migration. After the commit, the home node tells the target node to let the restored,
// paused process tree run. Retries until the target acknowledges or `RESUME_TIMEOUT_MS` has passed.
import type { TreeRef } from '../../../proto';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { refusalOfResult } from '../../cluster/rpc/peer-client';

// After this time, the migration is reported as successful, and the target learns of the commit by polling
// the home node.
const RESUME_TIMEOUT_MS = 5_000;
const RESUME_RETRY_DELAY_MS = 300;

/**
 * Sends Resume to the target, with retries. Resolves with false if the target did not acknowledge in time.
 */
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
    // The tree died while paused. The home node discovers the loss when it connects the relay.
    if (refusal.kind === 'not-found') return true;
    await new Promise((resolve) => setTimeout(resolve, RESUME_RETRY_DELAY_MS));
  }
  return false;
}
