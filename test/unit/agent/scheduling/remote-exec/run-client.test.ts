// The connection to a krgrun, or to whoever says that he is one.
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

test('lines and bytes come out whole however they were cut', async () => {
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
  'who says much without a line is cut off (bytes may follow it: %s)',
  async (bytesMayFollow) => {
    krgrun.write(Buffer.alloc(1 << 20, 97));
    expect(await client.readLine(TIMEOUT_MS, bytesMayFollow)).toBeUndefined();
    expect(client.isConnected).toBe(false);
  },
);
