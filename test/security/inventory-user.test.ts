// Security test for the child that gathers a node's inventory. A process with the child's UID can take over the
// child's pipes and block the agent, so no service may share that UID. Needs no lab.
import { spawnSync } from 'node:child_process';
import { Inventory } from '../../agent/api/inventory/inventory';
import type { Peers } from '../../agent/cluster/rpc/peers';
import { execFile } from '../../agent/platform/linux/child-process';

jest.mock('../../agent/platform/linux/child-process');

test('gathers the inventory under a UID that belongs to no account', async () => {
  jest.mocked(execFile).mockRejectedValue(new Error('not started'));
  await expect(new Inventory({} as Peers, () => true).ofLocalNode()).rejects.toThrow('not started');
  const [program = '', args = []] = jest.mocked(execFile).mock.calls[0] ?? [];
  const prefix = args.slice(0, args.indexOf(process.execPath));
  const uid = spawnSync(program, [...prefix, 'id', '-u'], { encoding: 'utf8' }).stdout.trim();
  expect(uid).toMatch(/^\d+$/);
  expect(spawnSync('getent', ['passwd', uid], { encoding: 'utf8' }).stdout).toBe('');
});
