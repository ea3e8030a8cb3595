// Tests how `krgadm doctor` examines other nodes, over real connections to well-behaved and hostile servers.
import { once } from 'node:events';
import { createSecureServer, type ServerHttp2Session } from 'node:http2';
import { createServer, type AddressInfo, type Server } from 'node:net';
import type { PeerFacts } from '../../../../../agent/api/doctor/facts';
import { gatherPeers } from '../../../../../agent/api/doctor/gather-peers';
import { Inventory } from '../../../../../agent/api/inventory/inventory';
import { createAuthority, issueNodeCertificate } from '../../../../../agent/cluster/rpc/certificates';
import type { MemberKind } from '../../../../../agent/cluster/rpc/member-names';
import type { TlsFiles } from '../../../../../agent/cluster/rpc/peer-client';
import type { Peers } from '../../../../../agent/cluster/rpc/peers';
import { packageDefinition } from '../../../../../proto';
import { serveStubAgent } from '../../../../helpers/peer-server';
import { freePort } from '../../../../helpers/free-port';

const ALICE = { uid: 1000, name: 'alice' };
// The machine that runs the test may have no accounts of people.
jest.mock('../../../../../agent/api/doctor/accounts', () => ({
  ...jest.requireActual<object>('../../../../../agent/api/doctor/accounts'),
  readAccounts: () => ({ users: [ALICE], groups: [ALICE] }),
}));
const authorities = {
  ours: createAuthority('ours', new Date()),
  other: createAuthority('other', new Date()),
};
const servers: { close(): unknown }[] = [];
afterAll(() => servers.forEach((server) => server.close()));

async function tlsOf(nodeId: number, kind: MemberKind = {}, ca = authorities.ours): Promise<TlsFiles> {
  const node = { nodeId, nodeName: `n${nodeId}`, address: '127.0.0.1', kind };
  const { certPem, keyPem } = await issueNodeCertificate(await ca, node, new Date());
  return { ca: Buffer.from((await ca).certPem), cert: Buffer.from(certPem), key: Buffer.from(keyPem) };
}

async function listen(server: Server): Promise<number> {
  servers.push(server);
  await once(server.listen({ port: 0, host: '127.0.0.1', backlog: 1024 }), 'listening');
  return (server.address() as AddressInfo).port;
}

const nodeAt = (port: number, id = 1) => ({ id, name: `n${id}`, address: '127.0.0.1', port });
const examine = async (port: number, kind: MemberKind = {}): Promise<PeerFacts | undefined> =>
  (await gatherPeers([nodeAt(port)], await tlsOf(2, kind)))[0];

/** Starts a server that answers every call with `reply`, which is a Diagnosis or raw bytes. */
function serveReply(tls: TlsFiles, reply: object): Promise<number> {
  const method = packageDefinition['krg.Peer']?.['Diagnose'];
  const bytes = Buffer.isBuffer(reply) ? reply : (method?.responseSerialize(reply) as Buffer);
  return listen(
    createSecureServer({ cert: tls.cert, key: tls.key }, (_, response) =>
      response.end(Buffer.concat([Buffer.alloc(5), bytes])),
    ),
  );
}

test('tells a closed port, another service, another node and another cluster apart', async () => {
  const ports = [
    await freePort(),
    await listen(createServer((socket) => socket.on('error', () => undefined).write('SSH-2.0-OpenSSH\r\n'))),
    await serveReply(await tlsOf(3), {}),
    await serveReply(await tlsOf(1, {}, authorities.other), {}),
  ];
  const peers = await gatherPeers(
    ports.map((port) => nodeAt(port)),
    await tlsOf(2),
  );
  expect(peers.map(({ failure }) => failure)).toEqual([
    'refused',
    'not-tls',
    'wrong-certificate',
    'wrong-certificate',
  ]);
});

test('waits for 250 silent nodes concurrently', async () => {
  const port = await listen(createServer((socket) => socket.on('error', () => undefined).resume()));
  const peers = await gatherPeers(
    Array.from({ length: 250 }, () => nodeAt(port)),
    await tlsOf(2),
  );
  expect(new Set(peers.map(({ failure }) => failure))).toEqual(new Set(['silent']));
}, 60_000);

test('rejects or cleans a hostile answer', async () => {
  const tls = await tlsOf(1);
  for (const reply of [Buffer.from([0xff, 0xff]), Buffer.alloc(1 << 20), { version: '1\x1b[2J' }])
    expect(await examine(await serveReply(tls, reply))).toMatchObject({ failure: 'invalid-answer' });
  const users = [ALICE, { uid: 1001, name: 'x; rm -r /' }, { uid: 1002, name: '-o' }];
  const port = await serveReply(tls, { version: '1.0', returnFailure: 'toString', users });
  expect((await examine(port))?.answer).toMatchObject({ returnFailure: 'other', users: [ALICE] });
});

test('parses no reply after a frame that gRPC does not use', async () => {
  const { cert, key } = await tlsOf(1);
  const reply = packageDefinition['krg.Peer']?.['Diagnose']?.responseSerialize({ version: '1.0' }) as Buffer;
  const server = createSecureServer({ cert, key }, ({ stream }, response) => {
    (stream.session as ServerHttp2Session).altsvc('h2=":443"', 'https://krg');
    response.end(Buffer.concat([Buffer.alloc(5), reply]));
  });
  expect((await examine(await listen(server)))?.answer).toBeUndefined();
});

describe.each<[string, MemberKind, object[]]>([
  ['a full node', {}, [ALICE]],
  ['a worker', { isWorker: true }, []],
  ['a rootless agent', { owner: { uid: 1000, gid: 1000, userName: 'alice', groupName: 'users' } }, []],
])('the accounts that %s receives', (_, kind, users) => {
  test('from Diagnose', async () => {
    const [port, identity] = [await freePort(), await tlsOf(1)];
    const peers = { self: nodeAt(port), members: [nodeAt(await freePort(), 2)] };
    const parts = {
      identity,
      peers,
      remoteTrees: { liveNodeOf: () => undefined },
      tasks: { nodeOf: () => undefined },
    };
    servers.push(await serveStubAgent(port, identity, parts, () => undefined));
    expect((await examine(port, kind))?.answer).toMatchObject({
      users,
      groups: users,
      returnFailure: 'refused',
    });
  });

  test('from Inventory', async () => {
    const inventory = new Inventory({} as Peers, () => true);
    jest.spyOn(inventory, 'ofLocalNode').mockResolvedValue({ cpus: 2, users: [ALICE] });
    expect(await inventory.shownTo(kind)).toEqual({ cpus: 2, users });
  });
});
