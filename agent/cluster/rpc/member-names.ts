// Which member of the cluster a certificate was issued to, by the name in it. Apart from the making of
// certificates, whose libraries an agent that runs has no use for.
import { CLUSTER_SIZES, isNodeId, type ClusterSize } from '../../../proto/pid';
/**
 * Whose tasks an agent hosts that hosts nothing else: a user, by his numbers on the machines of the cluster;
 * never root.
 */
export interface Owner {
  readonly uid: number;
  readonly gid: number;
}

/**
 * What others believe of a member; without either it is a machine of the cluster, which is believed about all
 * its users.
 */
export interface MemberKind {
  /**
   * Whose tasks it hosts, when it hosts nothing else: it is no machine of the cluster but the agent of a
   * user.
   */
  readonly owner?: Owner;
  /** It is a machine that computes for others and has no say: anybody may be root there. */
  readonly isUntrusted?: boolean;
}

/** A member of the cluster as its certificate names it. */
export interface NamedMember extends MemberKind {
  readonly id: number;
}

type CommonName = string | string[] | undefined;

const TRUSTED_NAME_PATTERN = /^krg-node-([1-9]\d*)$/;
// Other names altogether, so that whoever looks for a machine that is believed finds none.
const UNTRUSTED_NAME_PATTERN = /^krg-host-([1-9]\d*)$/;
const ROOTLESS_NAME_PATTERN = /^krg-tasks-([1-9]\d*)-([1-9]\d*)-([1-9]\d*)$/;
const INVALID_ID = 2 ** 32 - 1; // what setuid(2) takes for "leave it as it is"

/** That of a member, for another certificate. */
export function kindOf({ owner, isUntrusted }: MemberKind): MemberKind {
  return { ...(owner === undefined ? {} : { owner }), ...(isUntrusted === true ? { isUntrusted } : {}) };
}

/** The common name of a member's certificate. */
export function commonNameOf({ id, owner, isUntrusted }: NamedMember): string {
  if (owner !== undefined) return `krg-tasks-${id}-${owner.uid}-${owner.gid}`;
  return isUntrusted === true ? `krg-host-${id}` : `krg-node-${id}`;
}

/**
 * The machine a certificate's common name stands for (`krg-node-3` is 3), or undefined when it is none's, or
 * has several.
 */
export function trustedNodeIdOf(commonName: CommonName): number | undefined {
  const id = Number(typeof commonName === 'string' ? TRUSTED_NAME_PATTERN.exec(commonName)?.[1] : undefined);
  return isNodeId(id) ? id : undefined;
}

/** The same for all members: machines, hosts and agents of users. */
export function memberOf(commonName: CommonName): NamedMember | undefined {
  const trustedId = trustedNodeIdOf(commonName);
  if (trustedId !== undefined) return { id: trustedId };
  if (typeof commonName !== 'string') return undefined;
  const untrustedId = Number(UNTRUSTED_NAME_PATTERN.exec(commonName)?.[1]);
  return isNodeId(untrustedId) ? { id: untrustedId, isUntrusted: true } : parseRootlessName(commonName);
}

function parseRootlessName(commonName: string): NamedMember | undefined {
  const [id = 0, uid = 0, gid = 0] = (ROOTLESS_NAME_PATTERN.exec(commonName)?.slice(1) ?? []).map(Number);
  const owner = { uid, gid };
  return isNodeId(id) && isValidOwner(owner) ? { id, owner } : undefined;
}

/** Whether somebody can have such an agent: root cannot, nor who has root's group. */
export function isValidOwner({ uid, gid }: Owner): boolean {
  return [uid, gid].every((number) => Number.isInteger(number) && number > 0 && number < INVALID_ID);
}

/** How an authority's certificate says how many nodes its cluster was made for: every node has that. */
export function clusterSizeLabel(size: ClusterSize): string {
  return `up to ${size} nodes`;
}

/** The same read back out of the subject as node:crypto has it. */
export function clusterSizeIn(subject: string): ClusterSize {
  return CLUSTER_SIZES.find((size) => subject.split('\n').includes(`OU=${clusterSizeLabel(size)}`)) ?? 63;
}

/** The common name in the subject of a certificate as node:crypto has it. */
export function commonNameIn(subject: string): string | undefined {
  return /^CN=(.*)$/m.exec(subject)?.[1];
}

export interface ClusterNode extends NamedMember {
  readonly name: string;
  readonly address: string;
  readonly port: number;
}
