// Tests that concurrent test files cannot lose a port to each other or to an outgoing connection.
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { ephemeralRange, freePort, reservePorts } from '../../helpers/free-port';

test('keeps a port from other callers before any server has bound the port', async () => {
  expect(await reservePorts(await freePort())).toBe(false);
});

test('does not reserve a port that a server has bound', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  try {
    expect(await reservePorts((server.address() as AddressInfo).port & ~1)).toBe(false);
  } finally {
    server.close();
  }
});

test('returns no port that the kernel could assign to a connection', async () => {
  const [low, high] = ephemeralRange();
  const ports = await Promise.all(Array.from({ length: 50 }, freePort));
  expect(ports.filter((port) => port + 1 >= low && port <= high)).toEqual([]);
});
