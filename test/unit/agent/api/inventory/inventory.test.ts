// Tests the timeout of the child process that gathers a node's hardware inventory.
import { Inventory } from '../../../../../agent/api/inventory/inventory';
import type { Peers } from '../../../../../agent/cluster/rpc/peers';
import type * as Processes from '../../../../../agent/platform/linux/child-process';

// Replaces the inventory program with a shell that stops itself immediately, and shortens the timeout.
jest.mock('../../../../../agent/platform/linux/child-process', () => {
  const { execFile } = jest.requireActual<typeof Processes>(
    '../../../../../agent/platform/linux/child-process',
  );
  const execStoppedProcess: typeof execFile = (_program, _args, options) =>
    execFile('sh', ['-c', 'kill -STOP $$'], { ...options, timeout: 200 });
  return { execFile: execStoppedProcess };
});

test('kills a stopped inventory process when the timeout expires', async () => {
  const inventory = new Inventory({} as Peers, () => true);
  await expect(inventory.ofLocalNode()).rejects.toMatchObject({ killed: true });
});
