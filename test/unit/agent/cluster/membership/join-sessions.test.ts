// Tests the limits of one connection to the join port, over real sockets. test/integration/join-requests.test.ts
// tests the same code with a joining machine's gRPC client.
import { once } from 'node:events';
import { connect, type ClientHttp2Session, type ClientHttp2Stream } from 'node:http2';
import { createServer, type AddressInfo, type Server } from 'node:net';
import { serveJoinSession, type JoinCall } from '../../../../../agent/cluster/membership/join-sessions';
import { callUnary, methodsOf } from '../../../../helpers/peer-server';

const PATH = '/krg.Join/Attest';
const REQUEST = methodsOf('Join')['Attest']!.requestSerialize({ approvalCode: '1234' });
const Attest = jest.fn<void, [JoinCall<never, object>]>();
let server: Server, session: ClientHttp2Session;

beforeEach(async () => {
  Attest.mockReset().mockImplementation((call) => (call.write({}), call.end()));
  server = createServer((socket) => serveJoinSession(socket, { Attest })).listen(0, '127.0.0.1');
  await once(server, 'listening');
  session = connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`).on(
    'error',
    () => undefined,
  );
});
afterEach(() => {
  session.destroy();
  server.close();
});

const open = (path = PATH): ClientHttp2Stream =>
  session.request({ ':method': 'POST', ':path': path }).on('error', () => undefined);
const whenDropped = (): Promise<unknown> => new Promise((resolve) => session.once('close', resolve));

test('answers four calls of a connection, and closes the connection at the fifth', async () => {
  const statuses = [];
  for (let count = 0; count < 5; count++) statuses.push((await callUnary(session, PATH, REQUEST)).status);
  expect(statuses).toEqual([0, 0, 0, 0, 'closed']);
  expect(Attest.mock.calls[0]?.[0]).toMatchObject({
    address: '127.0.0.1',
    request: { approvalCode: '1234' },
  });
});

test('fails only the call whose request is malformed, or whose handler throws', async () => {
  expect(await callUnary(session, PATH, Buffer.of(0x0a, 9))).toMatchObject({ status: 3 });
  Attest.mockImplementationOnce(() => {
    throw new Error('no disk');
  });
  expect(await callUnary(session, PATH, REQUEST)).toEqual({ status: 13, details: 'no disk' });
  expect(await callUnary(session, PATH, REQUEST)).toMatchObject({ status: 0 });
});

test('tells a waiting handler that the machine has disconnected', async () => {
  const started = new Promise<JoinCall<never, object>>((resolve) => Attest.mockImplementation(resolve));
  void callUnary(session, PATH, REQUEST);
  const cancelled = once(await started, 'cancelled');
  session.destroy();
  await expect(cancelled).resolves.toEqual([]);
});

test.each<[string, () => unknown]>([
  ['an unknown method', () => open('/krg.Join/constructor').end(Buffer.alloc(5))],
  ['a method of another service', () => open('/krg.Peer/Attest').end(Buffer.alloc(5))],
  ['a compressed message', () => open().end(Buffer.of(1, 0, 0, 0, 0))],
  ['two messages', () => open().end(Buffer.alloc(10))],
  ['an oversized message', () => open().write(Buffer.alloc(17 << 10))],
  [
    'a message in single bytes',
    async () => {
      const stream = open();
      for (let count = 0; count < 17; count++) await new Promise((resolve) => stream.write('x', resolve));
    },
  ],
])('closes the connection of a client that sends %s', async (_label, send) => {
  await Promise.all([whenDropped(), send()]);
  expect(Attest).not.toHaveBeenCalled();
});
