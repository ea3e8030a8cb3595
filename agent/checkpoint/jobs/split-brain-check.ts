// A job may have been away when its home died, and go on there until its host notices: nothing is begun again before
// all have said that they have none of it, or must have frozen it.
import { LEASE } from '../../migration/protocol/lease';
import type { AgentContext } from '../../context';

const RPC_TIMEOUT_MS = 2000;

/**
 * Who has these processes, or may have; undefined: nobody. `upMs`: for how long this agent has been there. A node that
 * has not heard of a home for that long lets its programs stand still until that answers (agent/migration/protocol/lease.ts).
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
  const timeoutMs = Math.max(1000 * config.limits.remote_timeout_s, LEASE.homeExpiryMs);
  return unreachable === undefined || agentUptimeMs > timeoutMs
    ? undefined
    : `${unreachable.name} is unreachable and may still run the job; waiting up to ${timeoutMs / 1000} s`;
}
