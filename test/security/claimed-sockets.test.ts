// Tests the claims of a malicious node on the connections that an arriving process tree brings along. The node
// claims each connection with a flow, and the home end of krg-netproxy attaches the socket to the flow at the
// commit. In between, the node can end the flow and give the flow's ID to another connection.
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { encodeControl } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { clusterPort } from '../helpers/cluster-port';
import { Program, socketOf, startConnected, TREE_PID, UID } from '../helpers/netproxy';
import { runUserFiles } from '../helpers/user-files';
import { encodeUint64, loopbackEndpoints, MESSAGE, RawNetwork } from '../helpers/raw-network';
import { SandboxEndpoint } from '../helpers/sandbox';

const FLOW = 2;
const EMPTY = Buffer.alloc(0);
const sockets = `krg-test-${randomBytes(8).toString('hex')}`.padEnd(107, '.');
const cleanups: (() => unknown)[] = [];
let home: SandboxEndpoint;
let node: RawNetwork;

async function request(type: number, flow: number, body: Buffer, replyType = type): Promise<void> {
  const reply = node.receive(replyType, [flow]);
  node.send(type, flow, body);
  await reply;
}

beforeAll(async () => {
  home = await SandboxEndpoint.start('home', 'krg-netproxy');
  const [token, { port, endpoints }] = [randomBytes(32), await clusterPort()];
  const user = { uid: UID, gid: UID };
  const settings = { transport: { endpoints, token }, user, sockets };
  await home.request(FRAME.listen, encodeControl('NetproxyListen', settings), FRAME.listening);
  node = await RawNetwork.connect(port, token);
  await request(MESSAGE.hello, 0, encodeUint64(7));
});
afterAll(() => {
  for (const cleanup of cleanups) cleanup();
  node.socket.destroy();
  home.kill(0);
});

// The replaced socket would stay in the epoll set, with a pointer to a flow that the node can free.
test('does not replace the socket of a flow that has reused the ID of a claim', async () => {
  const { program, peerSocket } = await startConnected();
  const server = createServer().listen(0, '127.0.0.1');
  cleanups.push(
    () => program.end(),
    () => peerSocket.destroy(),
    () => server.close(),
  );
  await once(server, 'listening');
  const socket = socketOf(program, await program.evaluate('it.fileno()'));
  await runUserFiles('hand-over-local', { to: sockets, treePid: TREE_PID, sockets: [socket] });
  const claim = loopbackEndpoints(peerSocket.localPort ?? 0);
  claim.writeUInt16BE(peerSocket.remotePort ?? 0, 2);
  await request(MESSAGE.connect, FLOW, claim, MESSAGE.opened);
  await request(MESSAGE.reset, FLOW, EMPTY);
  const accepted = once(server, 'connection') as Promise<[Socket]>;
  const other = loopbackEndpoints((server.address() as AddressInfo).port);
  await request(MESSAGE.connect, FLOW, other, MESSAGE.opened);
  const [otherSocket] = await accepted;
  cleanups.push(() => otherSocket.destroy());

  home.link.send(FRAME.migrationEnd, encodeControl('MigrationEnd', { arrival: 'ARRIVED', pids: [TREE_PID] }));
  await request(MESSAGE.usedPorts, 0, EMPTY);
  node.send(MESSAGE.data, FLOW, Buffer.concat([encodeUint64(0), Buffer.from('data')]));
  const receiver = await Promise.race([
    once(otherSocket, 'data').then(() => 'the new connection'),
    once(peerSocket, 'data').then(() => 'the claimed connection'),
  ]);
  expect(receiver).toBe('the new connection');
});

// The endpoint would take the tree's connections before the commit, and then block in accept4(2).
test('ignores a canceled departure of a port whose listener is arriving', async () => {
  const program = await Program.start();
  cleanups.push(() => program.end());
  await program.evaluate("it = socket.create_server(('127.0.0.1', 0))");
  const port = Number(await program.evaluate('it.getsockname()[1]'));
  await runUserFiles('hand-over-local', {
    to: sockets,
    treePid: TREE_PID,
    sockets: [socketOf(program, await program.evaluate('it.fileno()'))],
  });
  const [noDeparture, address, tcp] = [
    Buffer.alloc(16),
    loopbackEndpoints(port).subarray(20),
    Buffer.of(6, 0),
  ];
  await request(MESSAGE.portDeparture, 0, Buffer.concat([noDeparture, address, tcp]));
  const client = connect(port, '127.0.0.1');
  cleanups.push(() => client.destroy());
  await once(
    client.on('error', () => undefined),
    'connect',
  );
  await request(MESSAGE.usedPorts, 0, EMPTY);
  await request(MESSAGE.usedPorts, 0, EMPTY);
  const { localPort } = client;
  expect(await program.evaluate('it.accept()[1][1]')).toBe(String(localPort));
});
