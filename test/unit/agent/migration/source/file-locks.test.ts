// Tests how the source node queries the home node for the file locks of a frozen process tree. Each query
// adds to the downtime.
import type { NodeProcess } from '../../../../../agent/platform/linux/process-table';
import {
  HomeLockQuery,
  createBlockingLockFinder,
  pendingClaimReason,
} from '../../../../../agent/migration/source/file-locks';
import type { AgentContext } from '../../../../../agent/context';

test('queries the home node only once for the locks of a tree that is returning home', async () => {
  const call = jest.fn(() => Promise.resolve({ ok: true, value: { locks: [] } }));
  const record = { home: 1, sandbox: { id: 'sandbox', hasFiles: true } };
  const agent = {
    guests: { ofCgroup: () => ({ record }), cgroupOf: () => '' },
    cgroups: { nameOf: () => '' },
    peers: { call },
  } as unknown as AgentContext;
  const root = { pid: 65_602, outerPid: process.pid, kind: 'guest' } as NodeProcess;
  const home = new HomeLockQuery(agent, root);
  await (
    await createBlockingLockFinder(agent, root, null, home)
  )();
  home.prefetch();
  expect((await home.get()).treeLocks).toEqual([]);
  expect(call).toHaveBeenCalledTimes(1);
});

test('reports the exit of a guest that has ended before the query', async () => {
  const agent = {
    guests: { ofCgroup: () => undefined },
    cgroups: { nameOf: () => undefined },
    peers: { call: (id: number) => Promise.reject(new Error(`there is no node ${id} in this cluster`)) },
  } as unknown as AgentContext;
  const root = { pid: 65_602, outerPid: process.pid, kind: 'guest' } as NodeProcess;
  await expect(new HomeLockQuery(agent, root).get()).rejects.toMatchObject({
    refusal: { code: 'process-exited' },
  });
});

describe('with a claim that is pending at the first query', () => {
  const root = { pid: 65_602, outerPid: process.pid, kind: 'guest' } as NodeProcess;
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
