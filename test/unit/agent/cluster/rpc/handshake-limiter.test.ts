// Tests that an unauthenticated peer cannot keep a connection by stalling its TLS handshake.
import { once } from 'node:events';
import { connect, type AddressInfo } from 'node:net';
import { createTlsServer } from '../../../../../agent/cluster/rpc/handshake-limiter';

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
