// Tests that an unauthenticated peer cannot keep a connection by stalling its TLS handshake.
import { once } from 'node:events';
import { connect, Socket, type AddressInfo } from 'node:net';
import { createTlsServer, HandshakeLimiter } from '../../../../../agent/cluster/rpc/handshake-limiter';

test('closes a connection whose handshake has timed out', async () => {
  const server = createTlsServer({ handshakeTimeout: 50 }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1').resume();
  try {
    client.on('error', () => undefined).write(Buffer.of(0x16));
    await new Promise((resolve) => client.once('close', resolve));
    expect(client.bytesRead).toBe(0);
  } finally {
    client.destroy();
    server.close();
  }
});

test('closes a socket when a new connection comes from the same address and port', () => {
  const limiter = new HandshakeLimiter();
  const sockets = [new Socket(), new Socket()]; // unconnected sockets have equal addresses
  for (const socket of sockets) limiter.add(socket);
  expect(sockets.map(({ destroyed }) => destroyed)).toEqual([true, false]);
});

// Node.js does not promise an error listener on an accepted socket, and the plain socket here has none.
test('survives an error on an accepted socket that no handler has taken', () => {
  const socket = Object.assign(new Socket(), { _parent: new Socket() });
  createTlsServer({}).emit('secureConnection', socket);
  socket.emit('error', new Error('bad record MAC'));
  expect(socket.destroyed).toBe(true);
});

test("counts all loopback addresses as one, so that a local user cannot evict another node's handshake", () => {
  const limiter = new HandshakeLimiter(2);
  const sockets = ['10.0.0.3', '127.0.0.2', '::ffff:127.0.0.3'].map((value) =>
    Object.defineProperty(new Socket(), 'remoteAddress', { value }),
  );
  for (const socket of sockets) limiter.add(socket);
  expect(sockets.map(({ destroyed }) => destroyed)).toEqual([false, true, false]);
});
