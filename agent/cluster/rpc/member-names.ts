// Encodes and parses the common name (CN) of a member's certificate. The CN states the node ID and one of
// three kinds of member:
// - `krg-node-ID`: a full node.
// - `krg-worker-ID`: a worker, which runs the processes of other nodes' users but is no home node.
// - `krg-tasks-ID-UID-GID-NAMES`: a rootless agent, which runs only one user's JavaScript tasks. NAMES is
//   `USER:GROUP` in base64url.
//
// If the node ID had an earlier holder, the CN ends with `.TENURE`; see `NamedMember.tenure`.
//
// This module is separate from certificates.ts, so that a running agent need not load the X.509 libraries.
import { refusal, type Refusal } from '../../../proto/errors';
import { CLUSTER_SIZES, isNodeId, type ClusterSize } from '../../../proto/pid';

/**
 * The user who runs a rootless agent, as the CA node knows that user. Never root. The same IDs can denote
 * another user on another node, so nodes compare the names too.
 */
export interface Owner {
  readonly uid: number;
  readonly gid: number;
  readonly userName: string;
  /** Empty if /etc/group does not name the group. */
  readonly groupName: string;
}

/** The role of a member. A member with neither field is a full node. */
export interface MemberKind {
  /** Set for a rootless agent, which runs only this user's tasks. */
  readonly owner?: Owner;
  /** True for a worker, which runs users' processes but is no home node; see worker-placement.ts. */
  readonly isWorker?: boolean;
}

/** The node ID and kind that a certificate's common name states. */
export interface NamedMember extends MemberKind {
  readonly id: number;
  /**
   * Distinguishes the successive holders of a reused node ID: a later holder has a higher number. Absent for
   * the first holder, which counts as 0.
   */
  readonly tenure?: number;
}

type CommonName = string | string[] | undefined;

const FULL_NAME_PATTERN = /^krg-node-([1-9]\d*)$/;
// The other kinds have different prefixes, so that code that checks for a full node never matches them by
// accident.
const WORKER_NAME_PATTERN = /^krg-worker-([1-9]\d*)$/;
// Earlier versions gave this name to untrusted nodes. Such a name denotes no member.
const RETIRED_NAME_PATTERN = /^krg-host-([1-9]\d*)(\.\d+)?$/;
const ROOTLESS_NAME_PATTERN = /^krg-tasks-([1-9]\d*)-([1-9]\d*)-([1-9]\d*)-([\w-]+)$/;
const TENURE_PATTERN = /^(.*)\.([1-9]\d{0,14})$/;
const MAX_OWNER_NAMES_BYTES = 96; // keeps the certificate within the limits of the roster and the handshake
const INVALID_UID = 2 ** 32 - 1; // (uid_t) -1, which the setuid family treats as "leave unchanged"

/** Copies only the `MemberKind` fields of a member, for example to issue a new certificate. */
export function kindOf({ owner, isWorker }: MemberKind): MemberKind {
  return { ...(owner === undefined ? {} : { owner }), ...(isWorker === true ? { isWorker } : {}) };
}

/** Returns whether a member is a full node: neither a worker nor a rootless agent. */
export function isFullNode({ owner, isWorker }: MemberKind): boolean {
  return owner === undefined && isWorker !== true;
}

/** Returns the tenure of a member, or 0 for the first holder of an ID and for no member. */
export function tenureOf(member: Pick<NamedMember, 'tenure'> | undefined): number {
  return member?.tenure ?? 0;
}

/** Returns whether two members are the same holder of the same node ID. */
export function isSameHolder(left: NamedMember, right: NamedMember): boolean {
  return left.id === right.id && tenureOf(left) === tenureOf(right);
}

/** Returns the common name for a member's certificate. */
export function commonNameOf({ id, owner, isWorker, tenure = 0 }: NamedMember): string {
  const suffix = tenure === 0 ? '' : `.${tenure}`;
  if (owner !== undefined) return `krg-tasks-${id}-${owner.uid}-${owner.gid}-${encodeNames(owner)}${suffix}`;
  return isWorker === true ? `krg-worker-${id}${suffix}` : `krg-node-${id}${suffix}`;
}

/**
 * Returns the ID of the full node that a common name denotes, such as 3 for `krg-node-3`. Returns
 * undefined for any other name, and for a certificate with several common names.
 */
export function fullNodeIdOf(commonName: CommonName): number | undefined {
  const member = memberOf(commonName);
  return member !== undefined && isFullNode(member) ? member.id : undefined;
}

/**
 * Parses the common name of a full node, a worker or a rootless agent. Returns undefined for any
 * other name.
 */
export function memberOf(commonName: CommonName): NamedMember | undefined {
  if (typeof commonName !== 'string') return undefined;
  const [, name = commonName, tenure] = TENURE_PATTERN.exec(commonName) ?? [];
  const member = parseName(name);
  return member === undefined || tenure === undefined ? member : { ...member, tenure: Number(tenure) };
}

/** Returns the refusal with the upgrade step if the common name is that of an earlier version's untrusted node. */
export function whyRetiredName(commonName: CommonName): Refusal | undefined {
  const id = RETIRED_NAME_PATTERN.exec(String(commonName))?.[1];
  return id === undefined ? undefined : refusal('untrusted-certificate', { id: Number(id) });
}

function parseName(name: string): NamedMember | undefined {
  const fullId = Number(FULL_NAME_PATTERN.exec(name)?.[1]);
  if (isNodeId(fullId)) return { id: fullId };
  const workerId = Number(WORKER_NAME_PATTERN.exec(name)?.[1]);
  return isNodeId(workerId) ? { id: workerId, isWorker: true } : parseRootlessName(name);
}

function parseRootlessName(commonName: string): NamedMember | undefined {
  const [, node, uid, gid, names = ''] = ROOTLESS_NAME_PATTERN.exec(commonName) ?? [];
  const [userName = '', groupName = ''] = Buffer.from(names, 'base64url').toString().split(':');
  const [id, owner] = [Number(node), { uid: Number(uid), gid: Number(gid), userName, groupName }];
  return isNodeId(id) && isValidOwner(owner) && encodeNames(owner) === names ? { id, owner } : undefined;
}

// An account's name can contain almost any character, but no colon.
function encodeNames({ userName, groupName }: Owner): string {
  return Buffer.from(`${userName}:${groupName}`).toString('base64url');
}

/** Returns whether the user may own a rootless agent. UID 0, GID 0 and a user without a name are not allowed. */
export function isValidOwner({ uid = 0, gid = 0, userName = '', groupName = '' }: Partial<Owner>): boolean {
  const names = `${userName}:${groupName}`;
  return (
    [uid, gid].every((number) => Number.isInteger(number) && number > 0 && number < INVALID_UID) &&
    /^[^:]+:[^:]*$/.test(names) &&
    Buffer.byteLength(names) <= MAX_OWNER_NAMES_BYTES
  );
}

/**
 * Returns the organizational unit (OU) that records the maximum cluster size in the CA certificate, of which
 * every node has a copy.
 */
export function clusterSizeLabel(size: ClusterSize): string {
  return `up to ${size} nodes`;
}

/**
 * Reads the maximum cluster size from the CA certificate's subject, in node:crypto format. Defaults to 63.
 */
export function clusterSizeIn(subject: string): ClusterSize {
  return CLUSTER_SIZES.find((size) => subject.split('\n').includes(`OU=${clusterSizeLabel(size)}`)) ?? 63;
}

/** Extracts the common name from a certificate subject in node:crypto format. */
export function commonNameIn(subject: string): string | undefined {
  return /^CN=(.*)$/m.exec(subject)?.[1];
}

export interface ClusterNode extends NamedMember {
  readonly name: string;
  readonly address: string;
  readonly port: number;
}
