// A krg-pages that is killed and started again at the same address.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { FRAME } from '../../agent/platform/native/frames';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { eventually, scratchDirectory } from '../helpers/migration';

const nativeDirectory = join(__dirname, '../../native/build');
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

test('krg-pages waits for its address: one that is killed closes its connection to the agent, which starts the next, before the kernel gives that up', async () => {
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
  ); // it has tried in vain, and waits or has ended
  previousServer.close();
  expect(await ended).toEqual([0, null]); // the rest of it is in the background
  const link = await sockets.open('pages-serve', id);
  link.send(FRAME.shutdown);
  await once(link, 'close');
  sockets.close();
});
