// Lists the nodes to which a process tree could migrate. Runs on the tree's home node. Performs the checks
// that a migration makes before the freeze, against all nodes concurrently and without side effects.
import {
  userOf,
  type Destination,
  type DestinationsReply,
  type TreeDescription__Output,
} from '../../../proto';
import { failure, formatRefusal, RefusalError } from '../../../proto/errors';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { checkAffinity } from '../preflight/node-affinity';
import type { AgentContext } from '../../context';
import { assertTargetServices, considerTarget } from './prepare-target';
import { readDescription, unsafePointOf } from './migration-source';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'fileServers'
  | 'files'
  | 'guests'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'remoteTrees'
  | 'table'
>;

const DESCRIBE_TIMEOUT_MS = 5_000;

/**
 * Returns an entry for each node other than the tree's current node. The entry's message is empty if the
 * migration would be accepted; otherwise the message is the error that a real migration would report. Sets
 * `cantmove` instead if the tree cannot migrate at all.
 */
export async function listDestinations(agent: Dependencies, pid: number): Promise<DestinationsReply> {
  const { remoteTrees, peers } = agent;
  const record = remoteTrees.get(pid)?.record;
  const source = record?.node ?? peers.self.id;
  const tree = { pid, generation: record?.generation ?? 0, migrationId: 0 };
  try {
    const described = await peers.call(source, 'Describe', tree, DESCRIBE_TIMEOUT_MS);
    const description = readDescription(agent, pid, source, described);
    const unsafePoint = unsafePointOf(description);
    if (unsafePoint !== undefined) return { cantmove: formatRefusal(unsafePoint) };
    const otherNodes = peers.nodes.filter(({ id }) => id !== source);
    return {
      nodes: await Promise.all(
        otherNodes.map((node) => checkDestination(agent, pid, node, source, description)),
      ),
    };
  } catch (error) {
    return { cantmove: formatRefusal(failure(`${pid} cannot migrate`, error)) };
  }
}

async function checkDestination(
  agent: Dependencies,
  pid: number,
  target: ClusterNode,
  source: number,
  description: TreeDescription__Output,
): Promise<Destination> {
  const record = agent.remoteTrees.get(pid)?.record;
  const { nodeFiles = false, nodeNetwork = false } = record ?? {};
  try {
    const refusal = checkAffinity(description, target, (id) => agent.peers.name(id));
    if (refusal !== undefined) throw new RefusalError(refusal);
    const subject = { pid, user: userOf(description), nodeFiles, nodeNetwork };
    const request = { description, source };
    assertTargetServices(target, description, await considerTarget(agent, target, subject, request));
    return { node: target.id, message: '' };
  } catch (error) {
    return {
      node: target.id,
      message: formatRefusal(failure(`${pid} cannot migrate to ${target.name}`, error)),
    };
  }
}
