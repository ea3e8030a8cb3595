// Tests the queries that an agent sends to all other nodes on behalf of its local users.
import { ClusterRequests } from '../../../../../agent/api/processes/cluster-requests';
import { LoadHistory } from '../../../../../agent/scheduling/balancing/load-history';
import { ok } from '../../../../../proto';

class TestRequests extends ClusterRequests {
  constructor(call: () => unknown) {
    const node = { id: 2, name: 'n2' };
    super(
      {
        peers: { self: { id: 1 }, otherMembers: [node], call },
        gossip: {},
        journal: { last: () => [] },
      } as never,
      { history: new LoadHistory() } as never,
    );
  }

  localProcesses(): Promise<never[]> {
    return Promise.resolve([]);
  }
}

test('coalesces 100 concurrent history requests for different time ranges', async () => {
  let callCount = 0;
  const requests = new TestRequests(() => {
    callCount += 1;
    const span = { pid: 7, comm: 'awk', startMs: 50, endMs: 60 };
    return Promise.resolve(
      ok({ nodes: [{ node: 2, startMs: 0, intervalMs: 5, loadCenti: [], spans: [span] }] }),
    );
  });
  const replies = await Promise.all(
    Array.from({ length: 100 }, (_, fromMs) =>
      requests.clusterHistory({ fromMs, toMs: 0, pid: 0, loadsOnly: false }),
    ),
  );
  // The first request makes one RPC. All requests that arrive during that RPC share a second RPC.
  expect(callCount).toBe(2);
  const spans = replies.map(({ nodes }) => nodes?.find(({ node }) => node === 2)?.spans?.length);
  expect([spans[0], spans[60], spans[61]]).toEqual([1, 1, 0]);
});

test('names the nodes that are missing from the log', async () => {
  const requests = new TestRequests(() => Promise.resolve({ ok: false }));
  expect(await requests.clusterLog({ last: 0, omitRoutine: false })).toEqual({
    entries: [],
    unreachable: ['n2'],
  });
});
