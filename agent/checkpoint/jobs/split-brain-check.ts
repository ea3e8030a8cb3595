// Prevents two copies of a job from running after its home node reboots. The job may have been running on
// another node, and keeps running there until that node notices the home node's failure. The job is therefore
// restarted only once every node has reported that it has no copy, or has been silent for so long that its
// copy must be frozen.
import { LEASE } from '../../migration/protocol/lease';
import { scaledMs } from '../../platform/daemon/timeout-scale';
import type { AgentContext } from '../../context';

const RPC_TIMEOUT_MS = 2000;

/**
 * Asks all other nodes whether they still run any of `pids`. An unreachable node stops counting once this
 * agent has been up for longer than both the lease and `limits.remote_timeout_s`, because a node without
 * contact to the home node freezes its guests by then (agent/migration/protocol/lease.ts).
 *
 * @returns a message naming a node that has or may have a copy, or undefined if the restart is safe
 */
export async function findPossibleLiveCopy(
  { config, peers }: Pick<AgentContext, 'config' | 'peers'>,
  pids: readonly number[],
  agentUptimeMs: number,
): Promise<string | undefined> {
  const replies = await Promise.all(
    peers.otherNodes.map(async ({ id, name }) => {
      const request = { pids: [...pids], withReasons: false, node: id };
      const answer = await peers.call(id, 'ListProcesses', request, RPC_TIMEOUT_MS);
      return { name, found: answer.ok ? answer.value.processes.length > 0 : undefined };
    }),
  );
  const holder = replies.find(({ found }) => found === true);
  if (holder !== undefined) return `${holder.name} still has a copy of the job and is about to kill it`;
  const unreachable = replies.find(({ found }) => found === undefined);
  const timeoutMs = Math.max(1000 * config.limits.remote_timeout_s, scaledMs(LEASE.homeExpiryMs));
  return unreachable === undefined || agentUptimeMs > timeoutMs
    ? undefined
    : `${unreachable.name} is unreachable and may still run the job; waiting up to ${timeoutMs / 1000} s`;
}
