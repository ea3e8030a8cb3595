// Tests the control frames between the home agent and a tree's deputies.
import { EventEmitter } from 'node:events';
import { constants } from 'node:os';
import { RemoteTrees } from '../../../../../agent/migration/trees/remote-trees';
import { encodeControl } from '../../../../../agent/platform/native/control';
import { FRAME } from '../../../../../agent/platform/native/frames';
import { scratchDirectory } from '../../../../helpers/scratch';

const PID = 2 ** 22 + 1; // above every PID, like a deputy that has exited and left a stream holder

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

async function connectTree() {
  const link = Object.assign(new EventEmitter(), { send: jest.fn() });
  const journal = { add: jest.fn() };
  const services = { ...journal, open: () => Promise.resolve(link), name: String } as never;
  const never = (): boolean => false;
  const limits = { remote_timeout_s: 60 };
  const trees = new RemoteTrees(
    scratch.path,
    services,
    never,
    services,
    services,
    limits,
    services,
    services,
    never,
  );
  const channels = [{ id: 0, pid: PID, fd: 1, direction: 'out' }];
  const tree = trees.commit({ pid: PID, pids: [PID], comm: 'sh', generation: 1, channels } as never);
  await tree.connectDeputies(never);
  return { tree, link, journal };
}

test('dismisses the stream holder of a lost tree', async () => {
  const { tree, link } = await connectTree();
  tree.emit('gone', 'a test');
  expect(link.send).toHaveBeenCalledWith(FRAME.quit);
});

test("logs the first of a deputy's file errors", async () => {
  const { link, journal } = await connectTree();
  const payload = encodeControl('FileError', { channel: 0, error: constants.errno.ENOSPC });
  for (let count = 0; count < 2; count++) link.emit('frame', { type: FRAME.fileError, payload });
  expect(journal.add.mock.calls).toEqual([
    ['error', expect.stringMatching(/descriptor 1 failed with ENOSPC/)],
  ]);
});
