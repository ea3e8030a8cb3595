// Tests the order in which krg-shim reports a guest's events to the home node. The test plays the deputy.
import { FRAME } from '../../agent/platform/wire/frames';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { LoneShim, NATIVE_DIRECTORY, REPLY_TIMEOUT_MS } from '../helpers/lone-shim';
import { eventually, scratchDirectory } from '../helpers/migration';

// Version 1, no signal counts, the output channel at offset 0, and a request for a HELLO in reply.
const HELLO = Buffer.from([1, 0, 0, 1, 0, 1, 0, ...Array<number>(9).fill(0), 1]);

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
