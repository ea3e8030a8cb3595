// Decides whether the CA (authority.ts) may give a joining member the name that the member has chosen. Commands
// match node names exactly (proto/node-list.ts), but users and programs such as mpirun treat them as host names.
// A worker or a rootless agent must therefore not take another spelling of a member's name, or a name of
// the local machine. That member would receive the commands that a user means for another node.
import { isIP } from 'node:net';
import { refuse, type Refused } from '../../../proto/errors';
import { isMemberName } from '../rpc/member-certificate';
import { isFullNode, type ClusterNode, type MemberKind } from '../rpc/member-names';

type NamedMachine = MemberKind & Pick<ClusterNode, 'name' | 'address'>;

/** Matches the loopback names of RFC 6761, and those in the /etc/hosts of common distributions. */
const LOOPBACK_PATTERN = /^(localhost[46]?|ip6-localhost|ip6-loopback)(\.|$)|\.localhost\.*$/i;

/**
 * Returns a refusal if users could mean another node by the joining member's name, or the joining member by
 * another member's name. Two full nodes need only distinct names, such as `n1.a.example` and `n1.b.example`.
 */
export function checkNameIsUnambiguous(
  joining: NamedMachine,
  members: readonly NamedMachine[],
): Refused | undefined {
  const { name } = joining;
  if (!isFullNode(joining) && (LOOPBACK_PATTERN.test(name) || !isMemberName(name.toLowerCase())))
    return refuse('node-name-reserved', { name });
  const other = members.find((member) => mayCapture(joining, member) || mayCapture(member, joining));
  return other === undefined
    ? undefined
    : refuse('node-name-confusable', { name, node: other.name, address: other.address });
}

function mayCapture(impostor: NamedMachine, member: NamedMachine): boolean {
  return !isFullNode(impostor) && namesOf(member).some((name) => isSameHost(impostor.name, name));
}

// A full node reserves the short forms of its name and address in every domain. Other members can announce any
// address, and so reserve only their names.
function namesOf(member: NamedMachine): string[] {
  const { name, address } = member;
  if (!isFullNode(member)) return [name];
  return (isIP(address) === 0 ? [name, address] : [name]).map((host) => host.replace(/\..*/, ''));
}

// Returns whether the names differ only in case, or in domain labels that one name omits.
function isSameHost(left: string, right: string): boolean {
  const normalize = (name: string): string => name.toLowerCase().replace(/\.*$/, '.');
  return normalize(left).startsWith(normalize(right)) || normalize(right).startsWith(normalize(left));
}
