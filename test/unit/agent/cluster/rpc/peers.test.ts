// Tests RPCs to a node whose agent was briefly down, over real TLS to a server that starts late.
import { EventEmitter } from 'node:events';
import { createAuthority, issueNodeCertificate } from '../../../../../agent/cluster/rpc/certificates';
import type { Config } from '../../../../../agent/platform/config/config';
import { Peers } from '../../../../../agent/cluster/rpc/peers';
import { callWithDeadline, type TlsFiles } from '../../../../../agent/cluster/rpc/peer-client';
import type { NodeStatus__Output } from '../../../../../proto';
import { serveStubAgent } from '../../../../helpers/peer-server';
import { refusalText } from '../../../../helpers/refusal-matchers';
import { formatRefusal } from '../../../../../proto/errors';
import { freePort } from '../../../../helpers/free-port';

test('reaches a node immediately after its reconnection backoff is reset', async () => {
  const [port, authority, now] = [await freePort(), await createAuthority('ours', new Date()), new Date()];
  const tlsFilesOf = async (nodeId: number): Promise<TlsFiles> => {
    const { certPem, keyPem } = await issueNodeCertificate(
      authority,
      { nodeId, nodeName: `n${nodeId}`, address: '127.0.0.1', port },
      now,
    );
    return { ca: Buffer.from(authority.certPem), cert: Buffer.from(certPem), key: Buffer.from(keyPem) };
  };
  const lateNode = { id: 1, name: 'n1', address: '127.0.0.1', port };
  const peers = new Peers(
    { node: { ...lateNode, id: 2, name: 'n2' }, peers: [lateNode] } as unknown as Config,
    await tlsFilesOf(2),
  );
  const callLog = async (): Promise<string> => {
    const reply = await callWithDeadline<NodeStatus__Output>(
      (options, done) => peers.client(1).log({ last: 1 }, options, done as never),
      5000,
      peers.route(1),
    );
    return reply.ok ? 'answered' : formatRefusal(reply.error);
  };
  const files = await tlsFilesOf(1);
  expect(await callLog()).toMatch(
    refusalText('peer-unreachable', 'n1', 'n2', `127.0.0.1:${port}`, 'connection refused', 'krgadm doctor'),
  );
  const server = await serveStubAgent(port, files, {}, () => undefined);
  peers.resetBackoff(1);
  const reply = await callLog();
  peers.close();
  server.close();
  expect(reply).toMatch(refusalText('peer-call-failed', 'n1', 'reached'));
});

test('still describes the route to a former peer after this node has been removed', () => {
  const [self, other] = [1, 2].map((id) => ({ id, name: `n${id}`, address: `10.0.0.${id}`, port: 7700 }));
  let isRemoved = false;
  const roster = Object.assign(new EventEmitter(), {
    ...{ nodes: [self, other], removedNodes: [] },
    ...{ isRevoked: () => isRemoved, isRemoved: () => false },
  });
  const peers = new Peers({ node: self, peers: [] } as unknown as Config, {} as TlsFiles, roster as never);
  isRemoved = true;
  roster.emit('changed');
  expect(peers.otherNodes).toEqual([]);
  expect(peers.route(2)).toEqual({ from: 'n1', node: 'n2', endpoint: '10.0.0.2:7700' });
});
