// Tests the connection limits of the join port, which anyone on the network can reach while a join token is
// valid.
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createAuthority, issueNodeCertificate } from '../../../../../agent/cluster/rpc/certificates';
import { fingerprintOf } from '../../../../../agent/cluster/rpc/member-certificate';
import { JoinRequests } from '../../../../../agent/cluster/membership/join-requests';
import type { Authority } from '../../../../../agent/cluster/membership/authority';
import { JoinServer } from '../../../../../agent/cluster/membership/join-server';
import { JoinTokens } from '../../../../../agent/cluster/membership/join-tokens';
import type { ClusterContext } from '../../../../../agent/cluster/membership/cluster-context';
import { callUnary, methodsOf, openSession } from '../../../../helpers/peer-server';
import { freePort } from '../../../../helpers/free-port';

test('accepts a classroom of 200 machines, and withstands a connection flood with a single warning', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-join-'));
  const [port, now] = [await freePort(), new Date()];
  const ca = await createAuthority('ours', now);
  const nodeCertificate = await issueNodeCertificate(
    ca,
    { nodeId: 1, nodeName: 'n1', address: '127.0.0.1', port: port - 1 },
    now,
  );
  const tokens = new JoinTokens(directory, fingerprintOf(ca.certPem));
  tokens.create(1, 0, now.getTime());
  let warnings = 0;
  const agent = {
    peers: { self: { address: '127.0.0.1', port: port - 1 } },
    config: { join: { announce: false }, paths: { lib: directory } },
    log: { warn: () => (warnings += 1) },
  } as unknown as ClusterContext;
  const authority = { tokens } as Authority;
  const tls = {
    ca: Buffer.from(ca.certPem),
    cert: Buffer.from(nodeCertificate.certPem),
    key: Buffer.from(nodeCertificate.keyPem),
  };
  const server = new JoinServer(
    agent,
    authority,
    new JoinRequests(agent, authority, () => undefined),
    tls,
    () => undefined,
  );
  await server.syncPort();
  const request = methodsOf('Join')['Join']?.requestSerialize({ token: 'wrong' }) ?? Buffer.alloc(0);
  const connectFrom = (localAddress: string): Socket =>
    connect({ port, host: '127.0.0.1', localAddress }).on('error', () => undefined);
  const first = openSession(port, { ca: ca.certPem });
  expect(await callUnary(first, '/krg.Join/Join', request)).toMatchObject({ status: 0 });
  const classroomSockets = Array.from({ length: 200 }, (_, index) => connectFrom(`127.0.0.${index + 2}`));
  const last = openSession(port, { ca: ca.certPem });
  expect(await callUnary(last, '/krg.Join/Join', request)).toMatchObject({ status: 0 });
  const isOpen = !first.destroyed;
  for (const socket of [first, last, ...classroomSockets]) socket.destroy();
  const idleSockets = Array.from({ length: 550 }, () => connectFrom('127.0.0.1'));
  await Promise.all(idleSockets.slice(0, 36).map((socket) => once(socket.resume(), 'close')));
  const session = openSession(port, { ca: ca.certPem });
  for (let count = 0; count < 3; count += 1)
    expect(await callUnary(session, '/krg.Join/Join', request)).toMatchObject({ status: 0 });
  for (const socket of [session, ...idleSockets]) socket.destroy();
  server.close();
  rmSync(directory, { recursive: true, force: true });
  expect({ isOpen, warnings }).toEqual({ isOpen: true, warnings: 1 });
});
