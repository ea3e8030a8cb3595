// Tests the order in which krg-shim reports a guest's events to the home node. The test plays the deputy.
import { FRAME } from '../../agent/platform/wire/frames';
import { encodeControl } from '../../agent/platform/wire/control';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { LoneShim, NATIVE_DIRECTORY, REPLY_TIMEOUT_MS } from '../helpers/lone-shim';
import { eventually, scratchDirectory } from '../helpers/migration';

const HELLO = encodeControl('StreamHello', {
  streams: [{ channel: 1, receivedBytes: 0, hasSeenEof: false }],
  wantsReply: true,
});

const scratch = scratchDirectory();
const sockets = new NativeSockets(NATIVE_DIRECTORY, scratch.path);
let shim: LoneShim;

afterAll(() => {
  shim.stop();
  sockets.close();
  scratch.remove();
});

test("reports a guest's own process group before output that the guest wrote ahead of the handshake", async () => {
  shim = await LoneShim.start(sockets);
  await shim.run(['/bin/sh', '-c', 'echo ready; exec /bin/cat']);
  await eventually(() => Promise.resolve(shim.outerPidOf('cat')), Boolean);
  const first = shim.link.expect([FRAME.leader, FRAME.data], REPLY_TIMEOUT_MS);
  const output = shim.link.expect([FRAME.data], REPLY_TIMEOUT_MS);
  shim.link.send(FRAME.link);
  shim.link.send(FRAME.hello, HELLO);
  expect((await output).payload.toString()).toContain('ready');
  expect((await first).type).toBe(FRAME.leader);
});
