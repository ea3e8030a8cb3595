// Tests that the renamed Unix socket files of a process tree get their names back after a rollback. Clients
// cannot find the sockets otherwise. A migration renames the files because the restore binds new sockets to
// the same paths.
import type { FrozenTree } from '../../../../../agent/migration/source/frozen-trees';
import { settleSocketFiles } from '../../../../../agent/migration/source/socket-files';
import { readStat } from '../../../../../agent/platform/linux/proc/proc';

type Context = Parameters<typeof settleSocketFiles>[0];

function fakeTree(startTicks: number): FrozenTree {
  const processes = [{ pid: 1, outerPid: process.pid, startTicks, owner: { uid: 0, gid: 0 } }];
  return { record: { pid: 1, sockets: ['/tmp/a'], processes } } as unknown as FrozenTree;
}

/**
 * Returns a fake agent whose `changeSockets` call fails `failures` times and then succeeds, with counters for
 * calls and warnings.
 */
function createContext(failures: number): {
  agent: Context;
  callCount: () => number;
  warningCount: () => number;
} {
  let [callCount, warningCount] = [0, 0];
  const changeSockets = (): Promise<void> =>
    ++callCount > failures ? Promise.resolve() : Promise.reject(new Error('silence'));
  const agent = { files: { changeSockets }, log: { warn: () => warningCount++ } } as unknown as Context;
  return { agent, callCount: () => callCount, warningCount: () => warningCount };
}

test('retries restoring the name of a socket after failures', async () => {
  const { agent, callCount, warningCount } = createContext(2);
  await settleSocketFiles(agent, fakeTree(readStat(process.pid)?.startTicks ?? 0), 'restore');
  expect([callCount(), warningCount()]).toEqual([3, 0]);
});

test('stops retrying if the tree was killed', async () => {
  const { agent, callCount, warningCount } = createContext(2);
  await settleSocketFiles(agent, fakeTree(1), 'restore');
  expect([callCount(), warningCount()]).toEqual([1, 1]);
});
