// Where a unit of this home could go: what a move asks before it freezes anything, asked of all nodes at once.
import type { Destination, DestinationsReply, UnitDescription__Output } from '../../../proto';
import { failure, formatRefusal, RefusalError } from '../../../proto/errors';
import type { ClusterNode } from '../../cluster/member-names';
import { barred } from '../../preflight/node-affinity';
import type { Machine } from '../../units/machine';
import { checkTies, considerTarget } from './prepare-target';
import { readDescription } from './move-source';

const DESCRIBE_LIMIT_MS = 5_000;

/** Where it could go, in the words of a move that fails. */
export async function destinationsOf(agent: Machine, pid: number): Promise<DestinationsReply> {
  const { awayUnits, peers } = agent;
  const record = awayUnits.get(pid)?.record;
  const source = record?.node ?? peers.self.id;
  const unit = { pid, incarnation: record?.incarnation ?? 0, move: 0 };
  try {
    const described = await peers.ask(source, 'Describe', unit, DESCRIBE_LIMIT_MS);
    const description = readDescription(agent, source, described);
    const others = peers.nodes.filter(({ id }) => id !== source);
    return { nodes: await Promise.all(others.map((node) => consider(agent, node, source, description))) };
  } catch (error) {
    return { cantmove: formatRefusal(failure(`${pid} cannot migrate`, error)) };
  }
}

async function consider(
  agent: Machine,
  target: ClusterNode,
  source: number,
  description: UnitDescription__Output,
): Promise<Destination> {
  const { unit, user } = description;
  const pid = unit?.pid ?? 0;
  const { incarnation = 0, nodeFiles = false, nodeNetwork = false } = agent.awayUnits.get(pid)?.record ?? {};
  try {
    const refusal = barred(description, target, (id) => agent.peers.name(id));
    if (refusal !== undefined) throw new RefusalError(refusal);
    const whose = { pid, user, nodeFiles, nodeNetwork };
    const request = { description, incarnation: incarnation + 1, source };
    checkTies(target, description, await considerTarget(agent, target, whose, request));
    return { node: target.id, sentence: '' };
  } catch (error) {
    return {
      node: target.id,
      sentence: formatRefusal(failure(`${pid} cannot migrate to ${target.name}`, error)),
    };
  }
}
