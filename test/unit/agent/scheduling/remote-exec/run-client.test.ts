// Tests the agent's end of a connection from krgrun, the command that launches a program on another node. Any
// local program can connect.
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { encodeFrame, FRAME } from '../../../../../agent/platform/wire/frames';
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

test('reassembles frames and binary data regardless of chunk boundaries', async () => {
  const program = Buffer.alloc(100_000, 'a\n');
  const payload = Buffer.from('options');
  const request = encodeFrame(FRAME.run, payload);
  krgrun.write(request.subarray(0, 3));
  setImmediate(() => krgrun.write(request.subarray(3)));
  expect(await client.readFrame(TIMEOUT_MS)).toEqual({ type: FRAME.run, payload });
  krgrun.write(
    Buffer.concat([encodeFrame(FRAME.runProgram, payload), program, encodeFrame(FRAME.runWaiting)]),
  );
  expect(await client.readFrame(TIMEOUT_MS, true)).toEqual({ type: FRAME.runProgram, payload });
  expect((await client.readBytes(program.length, TIMEOUT_MS))?.equals(program)).toBe(true);
  expect((await client.readFrame(TIMEOUT_MS))?.type).toBe(FRAME.runWaiting);
});

test.each([false, true])(
  'disconnects a client that sends an overlong frame (binary data may follow: %s)',
  async (bytesMayFollow) => {
    krgrun.write(Buffer.alloc(1 << 20, 97));
    expect(await client.readFrame(TIMEOUT_MS, bytesMayFollow)).toBeUndefined();
    expect(client.isConnected).toBe(false);
  },
);
