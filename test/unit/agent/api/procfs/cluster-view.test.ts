// Tests the cache of other nodes' process rows behind the cluster-wide /proc. With a cached generation
// number, a repeated query fetches only changed rows; generation 0 fetches all rows.
import { ClusterView } from '../../../../../agent/api/procfs/cluster-view';

test('caches rows only for the most recent kinds of request', async () => {
  const requestedGenerations: number[] = [];
  const call = (_node: number, _call: string, { generation }: { generation: number }): Promise<unknown> => {
    requestedGenerations.push(generation);
    const value = {
      series: 1,
      generation: 7,
      rows: Buffer.alloc(0),
      present: Buffer.alloc(0),
      uptimeMs: 0,
      machine: [],
    };
    return Promise.resolve({ ok: true, value });
  };
  const [self, other] = [1, 2].map((id) => ({ id, name: `n${id}` }));
  const localView = { snapshot: () => Promise.resolve({ rows: [], uptimeMs: 0, machine: new Map() }) };
  const cluster = new ClusterView(
    { peers: { self, nodes: [self, other], call, on: () => undefined } } as never,
    localView as never,
  );
  const requestView = (kind: string): Promise<unknown> => cluster.snapshot([kind], { uid: 1000, gid: 1000 });
  await requestView('stat');
  await requestView('stat');
  expect(requestedGenerations).toEqual([0, 7]);
  for (let count = 0; count < 8; count++) await requestView(`invented${count}`);
  await requestView('stat');
  expect(requestedGenerations.at(-1)).toBe(0);
});
