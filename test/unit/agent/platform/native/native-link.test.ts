// Tests the socket connection between the agent and one of krg's C programs: backpressure, waiting for
// frames, and closing.
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { encodeFrame, FRAME } from '../../../../../agent/platform/wire/frames';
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

test('never signals backpressure on a closed link, where no drain event would follow', async () => {
  const link = await openLink();
  accepted[0]?.end();
  await once(link as never, 'close');
  expect(link.closed).toBe(true);
  for (let count = 0; count < 100; count++) expect(link.send(FRAME.data, Buffer.alloc(65536))).toBe(true);
}, 5000);

test('signals backpressure for a slow peer, and emits drain when the peer reads', async () => {
  const link = await openLink();
  let canSend = true;
  for (let count = 0; canSend && count < 200; count++) canSend = link.send(FRAME.data, Buffer.alloc(65536));
  expect(canSend).toBe(false);
  accepted[0]?.resume();
  await once(link as never, 'drain');
  link.close();
});

test('passes every frame to until() in order, and rejects a wait if the link closes first', async () => {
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
