// Tests how the target node handles a paused process tree when the transfer of the tree's memory is
// interrupted.
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { fetchLazyMemory, listenForData } from '../../../../../agent/migration/target/receive-images';
import { encodeControl } from '../../../../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../../../../agent/platform/wire/frames';
import { NativeLink } from '../../../../../agent/platform/native/native-link';
import { PagesLink } from '../../../../../agent/platform/native/pages-link';
import { scratchDirectory } from '../../../../helpers/migration';

// The abstract socket of a fake krg-pages, whose frames the tests send.
const PATH = `\0${`arrival-${process.pid}`.padEnd(107, '.')}`;

const LAZY_COPY_PLAN = { mode: 'copy', lazy: [{ pid: 65602, ranges: [] }] } as const;
const COMPLETE_FRAME = encodeFrame(
  FRAME.complete,
  encodeControl('PagesComplete', { isAbandoned: false, bytes: 0 }),
);
let server: Server;
let worker: Socket;
let pages: PagesLink;

beforeEach(async () => {
  server = createServer((socket) => (worker = socket.on('error', () => undefined)));
  server.listen({ path: PATH });
  await once(server, 'listening');
  const accepting = once(server, 'connection');
  const nativeSockets = { find: () => accepting.then(() => link) } as never;
  const link = new NativeLink(connect(PATH));
  pages = (await PagesLink.find({ nativeSockets }, 'fetch', '')) as PagesLink;
  await sendFrame(FRAME.connected);
});

afterEach(() => {
  jest.useRealTimers();
  pages.detach();
  worker.destroy();
  server.close();
});

async function sendFrame(type: number): Promise<void> {
  const changed = once(pages as never, 'changed');
  worker.write(
    encodeFrame(type, type === FRAME.disconnected ? encodeControl('Failure', { reason: 'lost' }) : undefined),
  );
  await changed;
}

const fill = (): Promise<void> => fetchLazyMemory(pages, LAZY_COPY_PLAN);

test('fails if the memory connection stays broken for 10 s', async () => {
  await sendFrame(FRAME.disconnected);
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate', 'queueMicrotask'] });
  const filled = expect(fill()).rejects.toThrow(
    'the page transfer connection was lost and not reestablished within 10 s',
  );
  await jest.advanceTimersByTimeAsync(9_900);
  expect(pages.failure).toBeUndefined();
  await jest.advanceTimersByTimeAsync(200);
  await filled;
});

test('continues after a reconnection, and waits for the last page', async () => {
  await sendFrame(FRAME.disconnected);
  const filled = fill();
  await sendFrame(FRAME.connected);
  worker.write(COMPLETE_FRAME);
  await expect(filled).resolves.toBeUndefined();
});

test('fails if krg-pages dies', async () => {
  const filled = expect(fill()).rejects.toThrow('krg-pages exited');
  worker.destroy();
  await filled;
});

test.each(['starts', 'listens'])('leaves no image directory if krg-pages dies before it %s', async (step) => {
  const scratch = scratchDirectory();
  const start = jest.spyOn(PagesLink, 'start');
  if (step === 'starts') start.mockRejectedValueOnce(new Error('krg-pages exited with status SIGKILL'));
  else start.mockResolvedValueOnce(pages);
  worker.destroy();
  const agent = { config: { paths: { run: scratch.path } } } as never;
  const directory = join(scratch.path, 'images');
  const listening = listenForData(agent, { pid: 65602, generation: 1, migrationId: 1 }, directory);
  await expect(listening).rejects.toThrow('krg-pages');
  const isLeftBehind = existsSync(directory);
  scratch.remove();
  expect(isLeftBehind).toBe(false);
});
