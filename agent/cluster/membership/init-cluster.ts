// Makes this machine the first node of a new cluster, as far as files go.
import { randomBytes } from 'node:crypto';
import { ok, refusal, type Result } from '../../../proto/errors';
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
  if (!isMemberName(name)) return refusal('invalid-node-name', { name: JSON.stringify(name) });
  if (!isMemberAddress(address)) return refusal('invalid-node-address', { address: JSON.stringify(address) });
  // The next port is where machines join.
  return Number.isInteger(port) && port >= 1 && port < 65_535
    ? undefined
    : refusal('invalid-agent-port', { port: String(port) });
}
