// Why a unit may not run on a node, by the node sets that its user gave it or one of its members.
import type { Refusal, UnitDescription__Output } from '../../proto';
import { decodeSets } from '../../proto/capability-cgroup';
import { ANYWHERE, mayRunOn, setsText } from '../../proto/node-sets';
import { refusal } from '../../proto/errors';
import type { ClusterNode } from '../cluster/member-names';

type Described = Pick<UnitDescription__Output, 'members'>;
type NameOf = (node: number) => string;

/** Undefined: it may. What the user did not want is not done by hand either. */
export function barred(
  { members }: Described,
  node: Pick<ClusterNode, 'id' | 'name'>,
  nameOf: NameOf,
): Refusal | undefined {
  for (const [index, { pid, comm, capabilities }] of members.entries()) {
    const sets = decodeSets(capabilities)?.nodes ?? ANYWHERE;
    if (mayRunOn(sets, node.id)) continue;
    const undo =
      sets.deny?.includes(node.id) === true ? `krgadm deny ${pid} none` : `krgadm allow ${pid} all`;
    const subject = index === 0 ? `process ${pid}` : `child ${pid} (${comm})`;
    return refusal('node-not-allowed', {
      subject,
      node: node.name,
      sets: setsText(sets, nameOf) ?? '',
      undo,
    });
  }
  return undefined;
}
