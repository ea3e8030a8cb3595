// Tests how krg-deputy and krg-shim, the two ends of a migrated process's streams, avoid losing data. Each test runs
// one of the programs, and plays the other end.
import { execFileSync } from 'node:child_process';
import { closeSync, openSync, writeFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { constants } from 'node:os';
import { text } from 'node:stream/consumers';
import { decodeControl, encodeControl } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { atOffset, LoneDeputy } from '../helpers/lone-deputy';
import { GUEST_PID, LoneShim, NATIVE_DIRECTORY, REPLY_TIMEOUT_MS } from '../helpers/lone-shim';
import { scratchDirectory } from '../helpers/scratch';

const scratch = scratchDirectory();
const sockets = new NativeSockets(NATIVE_DIRECTORY, scratch.path);
const started: (LoneDeputy | LoneShim)[] = [];

afterAll(() => {
  for (const program of started) program.stop();
  sockets.close();
  scratch.remove();
});

// Starts a deputy that relays a regular file with the contents "text", opened with `flags`.
async function relayFile(direction: 'in' | 'out', flags: string): Promise<LoneDeputy> {
  const path = `${scratch.path}/file${started.length}`;
  writeFileSync(path, 'text');
  const fd = openSync(path, flags);
  const deputy = await LoneDeputy.start(sockets, direction, [fd, fd, 'ignore']);
  closeSync(fd);
  started.push(deputy);
  return deputy;
}

test('the deputy repeats an EOF that the previous shim has confirmed but the next shim lacks', async () => {
  const deputy = await relayFile('in', 'r');
  await deputy.relink(0, false, FRAME.eof);
  await deputy.relink(4, true, FRAME.hello);
  await expect(deputy.relink(2, false, FRAME.eof)).resolves.toBeUndefined();
});

test('the deputy sends the rest of a burst without further input, once the first frames are acknowledged', async () => {
  const burstBytes = 600_000;
  const deputy = await LoneDeputy.start(sockets, 'in', ['pipe', 'ignore', 'ignore']);
  started.push(deputy);
  let receivedBytes = 0;
  const complete = deputy.link.until(({ type, payload }) => {
    if (type !== FRAME.data) return false;
    receivedBytes += payload.length - atOffset(0).length;
    deputy.link.send(FRAME.ack, atOffset(receivedBytes));
    return receivedBytes >= burstBytes;
  }, REPLY_TIMEOUT_MS);
  deputy.child.stdin?.write(Buffer.alloc(burstBytes));
  await deputy.relink(0, false, FRAME.hello);
  await complete;
  expect(receivedBytes).toBe(burstBytes);
});

test('the shim hands over all input that the deputy has discarded, even if the pipe holds less', async () => {
  const discardedBytes = 300_000;
  const shim = await LoneShim.start(sockets);
  started.push(shim);
  const buffered = (bytes: number) => ({
    offset: 0,
    data: Buffer.alloc(bytes),
    isWriterClosed: false,
    isReaderClosed: false,
  });
  const state = { channel: 0, input: buffered(discardedBytes), output: buffered(0) };
  shim.link.send(FRAME.state, encodeControl('ChannelState', state));
  await shim.run(['/bin/sleep', '1000']);
  shim.link.send(FRAME.data, atOffset(discardedBytes, 'the deputy can repeat this input'));

  let handedOverBytes = 0;
  const end = shim.link.until(({ type, payload }) => {
    if (type === FRAME.state) handedOverBytes += decodeControl('ChannelState', payload).input.data.length;
    return type === FRAME.stateEnd;
  }, REPLY_TIMEOUT_MS);
  shim.link.send(FRAME.detach);
  await end;
  expect(handedOverBytes).toBe(discardedBytes);
});

test("the shim ends a deputy whose process did not arrive with the tree, after the root's exit", async () => {
  const absentPid = GUEST_PID + 1;
  const shim = await LoneShim.start(sockets);
  started.push(shim);
  await shim.run(['/bin/true']);
  const exitedPids: number[] = [];
  const exits = shim.link.until(
    (frame) =>
      frame.type === FRAME.exit && exitedPids.push(decodeControl('ProcessStatus', frame.payload).pid) === 2,
    REPLY_TIMEOUT_MS,
  );
  shim.link.send(FRAME.link);
  shim.link.send(FRAME.deputies, encodeControl('DeputyList', { pids: [GUEST_PID, absentPid] }));
  shim.link.send(FRAME.hello, encodeControl('StreamHello', { wantsReply: false }));
  await exits;
  expect(exitedPids).toEqual([GUEST_PID, absentPid]);
});

// The access mode of the descriptor provides the error.
test.each([
  ['write', 'out', 'r', FRAME.hup],
  ['read', 'in', 'a', FRAME.eof],
] as const)(
  'the deputy reports no success after a failed %s of a file',
  async (_call, direction, flags, reply) => {
    const deputy = await relayFile(direction, flags);
    const report = deputy.link.expect([FRAME.fileError], REPLY_TIMEOUT_MS);
    const noticed = deputy.link.expect([reply], REPLY_TIMEOUT_MS);
    await deputy.relink(0, false, FRAME.hello);
    deputy.link.send(FRAME.data, atOffset(0, 'output'));
    await noticed;
    deputy.reportExit(0);
    expect(await deputy.exited).toBe(1);
    expect(decodeControl('FileError', (await report).payload)).toEqual({
      channel: 0,
      error: constants.errno.EBADF,
    });
  },
);

// Returns a deputy that has exited and left a stream holder, and the read end of the holder's output.
async function startStreamHolder(name: string): Promise<{ deputy: LoneDeputy; reader: number }> {
  const fifo = `${scratch.path}/${name}`;
  execFileSync('mkfifo', [fifo]);
  const writer = openSync(fifo, 'r+');
  const reader = openSync(fifo, 'r');
  const deputy = await LoneDeputy.start(sockets, 'out', ['ignore', writer, 'ignore']);
  closeSync(writer);
  started.push(deputy);
  await deputy.relink(0, false, FRAME.hello);
  deputy.reportExit(0);
  await deputy.exited;
  return { deputy, reader };
}

test('a disconnected stream holder exits after the timeout that the agent has set', async () => {
  const { deputy, reader } = await startStreamHolder('timeout-fifo');
  deputy.link.send(FRAME.holderTimeout, encodeControl('HolderTimeout', { timeoutMs: 1 }));
  await deputy.relink(0, false, FRAME.hello); // the reply proves that the holder has read the timeout
  deputy.link.close();
  expect(await text(new Socket({ fd: reader, writable: false }))).toBe('');
});

test('a stream holder writes its remaining output and exits when the tree is lost', async () => {
  const { deputy, reader } = await startStreamHolder('lost-fifo');
  const output = 'x'.repeat(200_000); // more than the pipe holds
  deputy.link.send(FRAME.data, atOffset(0, output));
  deputy.link.send(FRAME.quit);
  expect(await text(new Socket({ fd: reader, writable: false }))).toHaveLength(output.length);
});
