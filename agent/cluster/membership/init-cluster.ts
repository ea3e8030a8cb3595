// Makes this machine the first node of a new cluster, as far as files go.
import { randomBytes } from 'node:crypto';
import { ok, legacyRefuse, type Result } from '../../../proto/errors';
import type { ClusterSize } from '../../../proto/pid';
import { createAuthority, issueNodeCertificate } from '../rpc/certificates';
import type { Config } from '../../platform/config/config';
import { isMemberAddress, isMemberName } from '../rpc/member-certificate';
import { checkCanBecomeNode, ROOTLESS_AUTHORITY_PREFIX, writeNode, type NodePaths } from './node-files';

/** What an administrator says of the machine. */
export interface NodeOptions {
  readonly name: string;
  readonly address: string;
  readonly port: number;
}

/** What is said of the cluster. */
export interface ClusterOptions extends NodeOptions {
  readonly size: ClusterSize;
}

/** Writes the authority, the certificate and the configuration of node 1; the node as it was written. */
export async function initCluster(
  places: NodePaths,
  { size, ...options }: ClusterOptions,
  now: Date,
): Promise<Result<Config['node']>> {
  const problem = checkCanBecomeNode(places) ?? validateNodeOptions(options);
  if (problem !== undefined) return { ok: false, error: problem };
  const authority = await createAuthority(
    `${places.isSystemWide ? 'krg' : ROOTLESS_AUTHORITY_PREFIX} ${options.name} ${randomBytes(4).toString('hex')}`,
    now,
    size,
  );
  const node = { id: 1, ...options };
  const nodeCertificate = await issueNodeCertificate(
    authority,
    { nodeId: 1, nodeName: options.name, address: options.address, port: options.port },
    now,
  );
  writeNode(places, node, {
    caPem: authority.certPem,
    ...nodeCertificate,
    authorityKeyPem: authority.keyPem,
  });
  return ok(node);
}

/** What is wrong with what was said of the machine. */
export function validateNodeOptions({
  name,
  address,
  port,
}: NodeOptions): ReturnType<typeof checkCanBecomeNode> {
  if (!isMemberName(name))
    return legacyRefuse(
      'bad-input',
      `${JSON.stringify(name)} is no name for a node: letters, digits, - . and _, not only digits, at most 63; give another one with --name`,
    ).error;
  if (!isMemberAddress(address))
    return legacyRefuse(
      'bad-input',
      `${JSON.stringify(address)} is no address that nodes can dial: give a host name or an IPv4 address with --address`,
    ).error;
  // The next port is where machines join.
  return Number.isInteger(port) && port >= 1 && port < 65_535
    ? undefined
    : legacyRefuse('bad-input', `--port ${port}: wanted a number from 1 to 65534`).error;
}
