// Implements `krgadm init`: writes the files that make this machine the first node of a new cluster. Does not
// start the agent.
import { randomBytes } from 'node:crypto';
import { ok, refusal, type Result } from '../../../proto/errors';
import type { ClusterSize } from '../../../proto/pid';
import { createAuthority, issueNodeCertificate } from '../rpc/certificates';
import type { Config } from '../../platform/config/config';
import { isMemberAddress, isMemberName } from '../rpc/member-certificate';
import { checkCanBecomeNode, ROOTLESS_AUTHORITY_PREFIX, writeNode, type NodePaths } from './node-files';

/** The name and endpoint that the administrator chooses for the node. */
export interface NodeOptions {
  readonly name: string;
  readonly address: string;
  readonly port: number;
}

/** The first node's options, and the maximum size and the users of the new cluster. */
export interface ClusterOptions extends NodeOptions {
  readonly size: ClusterSize;
  readonly users: readonly string[];
}

/**
 * Creates the cluster's certificate authority, and writes the certificate and configuration of node 1.
 *
 * @returns the `[node]` section of the new configuration
 */
export async function initCluster(
  paths: NodePaths,
  { size, users, ...options }: ClusterOptions,
  now: Date,
): Promise<Result<Config['node']>> {
  const problem = checkCanBecomeNode(paths) ?? validateNodeOptions(options);
  if (problem !== undefined) return { ok: false, error: problem };
  const authority = await createAuthority(
    `${paths.isSystemWide ? 'krg' : ROOTLESS_AUTHORITY_PREFIX} ${options.name} ${randomBytes(4).toString('hex')}`,
    now,
    size,
  );
  const node = { id: 1, ...options };
  const nodeCertificate = await issueNodeCertificate(
    authority,
    { nodeId: 1, nodeName: options.name, address: options.address, port: options.port },
    now,
  );
  const setup = { caPem: authority.certPem, ...nodeCertificate, authorityKeyPem: authority.keyPem, users };
  writeNode(paths, node, setup);
  return ok(node);
}

/** Returns a refusal if the name, address or port is invalid, otherwise undefined. */
export function validateNodeOptions({
  name,
  address,
  port,
}: NodeOptions): ReturnType<typeof checkCanBecomeNode> {
  if (!isMemberName(name)) return refusal('invalid-node-name', { name: JSON.stringify(name) });
  if (!isMemberAddress(address)) return refusal('invalid-node-address', { address: JSON.stringify(address) });
  // 65535 is excluded because the join server listens on the next higher port.
  return Number.isInteger(port) && port >= 1 && port < 65_535
    ? undefined
    : refusal('invalid-agent-port', { port: String(port) });
}
