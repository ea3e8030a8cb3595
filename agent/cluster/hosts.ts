// Which programs go to hosts, machines at which anybody may be root (member-names.ts): those of users, never root's;
// and what runs on a host goes nowhere but home.
import { refusal, type Refusal } from '../../proto/errors';
import type { NodeSets } from '../../proto/node-sets';
import { homeOf } from '../../proto/pid';
import type { ClusterNode } from './member-names';
import type { Peers } from './peers';

type Cluster = Pick<Peers, 'nodes' | 'self'>;

/** Where a program may run that may run on these nodes as far as its user goes. */
export function withoutHosts(
  sets: NodeSets,
  { nodes, self }: Cluster,
  { pid, isRoots }: { readonly pid: number; readonly isRoots: boolean },
): NodeSets {
  if (self.isHost === true) return { ...sets, allow: [...new Set([self.id, homeOf(pid) ?? self.id])] };
  const hosts = isRoots ? nodes.filter(({ isHost }) => isHost === true).map(({ id }) => id) : [];
  return hosts.length === 0 ? sets : { ...sets, deny: [...(sets.deny ?? []), ...hosts] };
}

/** Why a program of this home does not go to a node, whoever wants it; undefined: it may. */
export function whyNotToHost(
  { self }: Pick<Peers, 'self'>,
  target: ClusterNode,
  isRoots: boolean,
): Refusal | undefined {
  if (target.id === self.id) return undefined;
  if (self.isHost === true) return refusal('source-untrusted', { source: self.name, node: target.name });
  return target.isHost === true && isRoots
    ? refusal('root-on-untrusted-node', { node: target.name })
    : undefined;
}
