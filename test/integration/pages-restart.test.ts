// Tests restarting krg-pages, the helper that transfers process memory, at the same socket address. A killed
// krg-pages closes its connection to the agent before the kernel releases the listening address, so the agent
// may start the replacement while the address is still in use.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { FRAME } from '../../agent/platform/wire/frames';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { eventually, scratchDirectory } from '../helpers/migration';

const nativeDirectory = join(__dirname, '../../native/build');
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

test("krg-pages waits until its predecessor's address is released", async () => {
  const id = `again-${process.pid}`;
  const sockets = new NativeSockets(nativeDirectory, scratch.path);
  const address = sockets.address('pages-serve', id);
  const previousServer = createServer().listen(`\0${address}`);
  await once(previousServer, 'listening');
  const next = spawn(join(nativeDirectory, 'krg-pages'), ['serve', id], {
    stdio: 'ignore',
    env: { KRG_ADDRESS: address },
  });
  const ended = once(next, 'exit');
  await eventually(
    () => Promise.resolve(readStat(next.pid ?? 0)?.state),
    (state) => state !== 'R' && state !== 'D',
  ); // By now, krg-pages has failed to bind once, and is either sleeping or has exited.
  previousServer.close();
  expect(await ended).toEqual([0, null]); // the daemonized child keeps running
  const link = await sockets.open('pages-serve', id);
  link.send(FRAME.shutdown);
  await once(link, 'close');
  sockets.close();
});
