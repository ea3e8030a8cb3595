// Tests the agent's end of a connection from krgrun, the command that launches a program on another node. The
// client is untrusted, because any local program can connect.
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { RunClient } from '../../../../../agent/scheduling/remote-exec/run-client';

const TIMEOUT_MS = 3000;
let listener: Server, krgrun: Socket, client: RunClient;

beforeEach(async () => {
  listener = createServer({ allowHalfOpen: true }).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  krgrun = connect((listener.address() as AddressInfo).port, '127.0.0.1').on('error', () => undefined);
  const [socket] = (await once(listener, 'connection')) as [Socket];
  client = new RunClient(socket);
});
afterEach(() => {
  krgrun.destroy();
  listener.close();
});

test('reassembles lines and binary data regardless of chunk boundaries', async () => {
  const program = Buffer.alloc(100_000, 'a\n');
  krgrun.write('run a');
  setImmediate(() => krgrun.write('=1\n'));
  expect(await client.readLine(TIMEOUT_MS)).toBe('run a=1');
  krgrun.write(Buffer.concat([Buffer.from(`program ${program.length}\n`), program, Buffer.from('ready\n')]));
  expect(await client.readLine(TIMEOUT_MS, true)).toBe(`program ${program.length}`);
  expect((await client.readBytes(program.length, TIMEOUT_MS))?.equals(program)).toBe(true);
  expect(await client.readLine(TIMEOUT_MS)).toBe('ready');
});

test.each([false, true])(
  'disconnects a client that sends an overlong line (binary data may follow: %s)',
  async (bytesMayFollow) => {
    krgrun.write(Buffer.alloc(1 << 20, 97));
    expect(await client.readLine(TIMEOUT_MS, bytesMayFollow)).toBeUndefined();
    expect(client.isConnected).toBe(false);
  },
);
