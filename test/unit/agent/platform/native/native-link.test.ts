// The socket to a native program: drains, frames awaited, and ends.
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { encodeFrame, FRAME } from '../../../../../agent/platform/native/frames';
import { NativeLink } from '../../../../../agent/platform/native/native-link';

let server: Server;
let accepted: Socket[] = [];
const PATH = `\0${`link-${process.pid}`.padEnd(107, '.')}`;

async function openLink(): Promise<NativeLink> {
  const accepting = once(server, 'connection');
  const link = new NativeLink(connect(PATH));
  await accepting;
  return link;
}

beforeEach(async () => {
  accepted = [];
  server = createServer((socket) => accepted.push(socket.on('error', () => undefined)));
  server.listen({ path: PATH });
  await once(server, 'listening');
});

afterEach(() => {
  accepted.forEach((socket) => socket.destroy());
  server.close();
});

test('a link whose other side has gone never asks to wait for a drain that will not come', async () => {
  const link = await openLink();
  accepted[0]?.end();
  await once(link as never, 'close');
  expect(link.closed).toBe(true);
  for (let count = 0; count < 100; count++) expect(link.send(FRAME.data, Buffer.alloc(65536))).toBe(true);
}, 5000);

test('a slow other side makes send say so, and drain follows once it reads', async () => {
  const link = await openLink();
  let canSend = true;
  for (let count = 0; canSend && count < 200; count++) canSend = link.send(FRAME.data, Buffer.alloc(65536));
  expect(canSend).toBe(false);
  accepted[0]?.resume();
  await once(link as never, 'drain');
  link.close();
});

test('until shows every frame in order and rejects when the link closes first', async () => {
  const link = await openLink();
  const frameTypes: number[] = [];
  const waiting = link.until((frame) => {
    frameTypes.push(frame.type);
    return frame.type === FRAME.running;
  }, 4000);
  accepted[0]?.write(
    Buffer.concat([encodeFrame(FRAME.paused), encodeFrame(FRAME.state), encodeFrame(FRAME.running)]),
  );
  await waiting;
  expect(frameTypes).toEqual([FRAME.paused, FRAME.state, FRAME.running]);
  const closed = expect(link.expect([FRAME.release], 4000)).rejects.toThrow('the connection closed');
  accepted[0]?.destroy();
  await closed;
});
