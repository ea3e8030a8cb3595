// What a node is made of is found out by a process of user nobody, whom others can be as well.
import { Inventory } from '../../../../../agent/api/inventory/inventory';
import type { Peers } from '../../../../../agent/cluster/rpc/peers';
import type * as Processes from '../../../../../agent/platform/linux/child-process';

// In its place one that stands still at once, and is waited for no longer than a moment.
jest.mock('../../../../../agent/platform/linux/child-process', () => {
  const { execFile } = jest.requireActual<typeof Processes>(
    '../../../../../agent/platform/linux/child-process',
  );
  const execStoppedProcess: typeof execFile = (_program, _args, options) =>
    execFile('sh', ['-c', 'kill -STOP $$'], { ...options, timeout: 200 });
  return { execFile: execStoppedProcess };
});

test('a process that was stopped while it looked is ended when its time is over', async () => {
  const inventory = new Inventory({} as Peers, () => true);
  await expect(inventory.ofLocalNode()).rejects.toMatchObject({ killed: true });
});
