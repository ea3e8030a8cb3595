// What one node asks all others for its users.
import { ClusterRequests } from '../../../../../agent/api/processes/cluster-requests';
import { LoadHistory } from '../../../../../agent/scheduling/balancing/load-history';
import { ok } from '../../../../../proto';

class TestRequests extends ClusterRequests {
  constructor(call: () => unknown) {
    const node = { id: 2, name: 'n2' };
    super(
      { peers: { self: { id: 1 }, otherMembers: [node], call }, gossip: {} } as never,
      { history: new LoadHistory() } as never,
    );
  }

  localProcesses(): Promise<never[]> {
    return Promise.resolve([]);
  }
}

test('the nodes are asked once for the last hour, whatever minutes a hundred want of it', async () => {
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
  expect(callCount).toBe(2); // the second for all who came after the first had begun
  const spans = replies.map(({ nodes }) => nodes?.find(({ node }) => node === 2)?.spans?.length);
  expect([spans[0], spans[60], spans[61]]).toEqual([1, 1, 0]);
});
