// Tests how the source node queries the home node for the file locks of a frozen process tree. Each query
// adds to the downtime.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { NodeProcess } from '../../../../../agent/platform/linux/process-table';
import {
  HomeLockQuery,
  createBlockingLockFinder,
  pendingClaimReason,
} from '../../../../../agent/migration/source/file-locks';
import type { AgentContext } from '../../../../../agent/context';

// No process has this PID. A process whose descriptors are unreadable may have any file open.
const UNREADABLE_PID = 2 ** 22 + 1;

async function countQueriesOfReturn(outerPid: number): Promise<number> {
  const call = jest.fn(() => Promise.resolve({ ok: true, value: { locks: [] } }));
  const record = { home: 1, sandbox: { id: 'sandbox', hasFiles: true } };
  const root = { pid: 65_602, outerPid, kind: 'guest' } as NodeProcess;
  const agent = {
    guests: { ofCgroup: () => ({ record }), cgroupOf: () => '' },
    cgroups: { nameOf: () => '' },
    peers: { call },
    table: { treeOf: () => [root] },
  } as unknown as AgentContext;
  const home = new HomeLockQuery(agent, root);
  const findLock = await createBlockingLockFinder(agent, root, null, home);
  await findLock();
  home.prefetch();
  expect((await home.get()).treeLocks).toEqual([]);
  return call.mock.calls.length;
}

test.each([
  ['/etc/passwd', 1],
  ['/etc', 1],
  ['/dev/null', 0],
])('a returning tree that has %s open needs %i queries', async (path, count) => {
  const child = spawn('sh', ['-c', `exec 3<${path}; echo; read line`]);
  try {
    await once(child.stdout, 'data');
    expect(await countQueriesOfReturn(child.pid ?? 0)).toBe(count);
  } finally {
    child.kill();
  }
});

test('queries the home node if the descriptors are unreadable', async () => {
  expect(await countQueriesOfReturn(UNREADABLE_PID)).toBe(1);
});

test('reports the exit of a guest that has ended before the query', async () => {
  const agent = {
    guests: { ofCgroup: () => undefined },
    cgroups: { nameOf: () => undefined },
    peers: { call: (id: number) => Promise.reject(new Error(`there is no node ${id} in this cluster`)) },
    table: { treeOf: (root: NodeProcess) => [root] },
  } as unknown as AgentContext;
  const root = { pid: 65_602, outerPid: UNREADABLE_PID, kind: 'guest' } as NodeProcess;
  await expect(new HomeLockQuery(agent, root).get()).rejects.toMatchObject({
    refusal: { code: 'process-exited' },
  });
});

describe('with a claim that is pending at the first query', () => {
  const root = { pid: 65_602, outerPid: UNREADABLE_PID, kind: 'guest' } as NodeProcess;
  const record = { home: 1, sandbox: { id: 'sandbox', hasFiles: true } };
  const call = jest.fn();
  const agent = {
    guests: { ofCgroup: () => ({ record }), cgroupOf: () => '' },
    cgroups: { nameOf: () => '' },
    peers: { call },
    table: { treeOf: () => [root] },
  } as unknown as AgentContext;

  beforeEach(() => {
    call.mockReset().mockResolvedValue({ ok: true, value: { locks: [] } });
    call.mockResolvedValueOnce({ ok: true, value: { locks: [{ kind: 'PROMISED', pid: root.pid }] } });
  });

  test('skips the query before the freeze if the tree has no shared writable mapping', async () => {
    expect(await pendingClaimReason(agent, root, { maps: [] })).toBeUndefined();
    expect(call).not.toHaveBeenCalled();
  });

  test('repeats the query after the freeze', async () => {
    expect((await new HomeLockQuery(agent, root).get()).treeLocks).toEqual([]);
    expect(call).toHaveBeenCalledTimes(2);
  });
});
