// Answers the Diagnose call, with which `krgadm doctor` on another node reads this node's clock, version and
// accounts, and has this node test the connection in the opposite direction.
import { X509Certificate } from 'node:crypto';
import type { handleUnaryCall } from '@grpc/grpc-js';
import type { Diagnosis } from '../../../proto';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import { unaryFrom } from '../../cluster/rpc/handlers';
import { isFullNode, type ClusterNode } from '../../cluster/rpc/member-names';
import { clientContext } from '../../cluster/rpc/peer-client';
import { isCertificateOf, probe } from '../../cluster/rpc/probe';
import { NODE_PROTOCOL } from '../../../proto/protocol-versions';
import { agentVersion } from '../../platform/daemon/version';
import { readAccounts } from './accounts';
import { verifiedCertificateOf } from '../../cluster/rpc/peer-certificates';

type Dependencies = Pick<ClusterContext, 'identity' | 'peers'>;

/**
 * Creates the handler. The node connects only to the caller's own address in the roster, and concurrent calls
 * of one caller share a connection, so a hostile member can neither scan nor flood through this node.
 */
export function diagnoseHandler({ identity, peers }: Dependencies): handleUnaryCall<unknown, Diagnosis> {
  const version = agentVersion();
  const pending = new Map<number, Promise<string>>();
  const connectBack = async (node: ClusterNode): Promise<string> => {
    const { socket, failure } = await probe(node.address, node.port, clientContext(identity));
    if (socket === undefined) return failure;
    const certificate = verifiedCertificateOf(socket);
    socket.destroy();
    const authority = new X509Certificate(identity.ca);
    return certificate && isCertificateOf(node, certificate, authority) ? '' : 'wrong-certificate';
  };
  return unaryFrom(async (caller) => {
    const receivedMs = Date.now();
    const node = peers.members.find(({ id }) => id === caller?.id);
    if (caller === undefined || node === undefined) throw new Error('the caller is not a cluster member');
    const result = pending.get(node.id) ?? connectBack(node).finally(() => pending.delete(node.id));
    pending.set(node.id, result);
    const returnFailure = await result;
    const accounts = isFullNode(caller) && peers.self.owner === undefined ? readAccounts() : {};
    return {
      version,
      protocol: NODE_PROTOCOL,
      receivedMs,
      returnFailure,
      ...accounts,
      repliedMs: Date.now(),
    };
  });
}
