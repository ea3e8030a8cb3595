// Tests the cache of other nodes' process rows behind the cluster-wide /proc. With a cached generation
// number, a repeated query fetches only changed rows; generation 0 fetches all rows.
import { ClusterView } from '../../../../../agent/api/procfs/cluster-view';
import { RowDeltaEncoder } from '../../../../../agent/api/procfs/row-deltas';
import { encodeRow } from '../../../../../agent/api/procfs/row-format';
import { localRange } from '../../../../../proto';

test('caches the rows of a node only for the most recent kinds of request', async () => {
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
    () => Promise.resolve('anna'),
  );
  const requestView = (kind: string): Promise<unknown> => cluster.snapshot([kind], { uid: 1000, gid: 1000 });
  await requestView('stat');
  await requestView('stat');
  expect(requestedGenerations).toEqual([0, 7]);
  for (let count = 0; count < 8; count++) await requestView(`invented${count}`);
  await requestView('stat');
  expect(requestedGenerations.at(-1)).toBe(0);
});

describe('private files in the cache', () => {
  const [ROOT, USER] = [0, 1000].map((uid) => ({ uid, gid: uid })) as [Reader, Reader];
  type Reader = { uid: number; gid: number };

  // Returns a view of a cluster whose other node runs one process of `uid`, with a secret in its environment.
  function clusterWithSecret(uid: number) {
    const pid = localRange(2).low;
    const texts = { head: '', middle: '', tail: '', status: '', cmdline: 'public-name' };
    const files = new Map([['environ', 'KEY=secret']]);
    const row = encodeRow({ pid, tgid: pid, uid, gid: uid, startTicks: 1, processor: 0, ...texts, files });
    const encoder = new RowDeltaEncoder(1);
    const other = { id: 2, name: 'n2', isUp: true, requestedKinds: [] as string[] };
    const call = (
      _node: number,
      name: string,
      request: { kinds: string[]; series: number; generation: number },
    ) => {
      if (name === 'CheckActor') return Promise.resolve({ ok: true, value: { refusal: null } });
      if (!other.isUp) return Promise.resolve({ ok: false, error: { message: 'timed out' } });
      other.requestedKinds = request.kinds;
      const delta = encoder.encode([row], request);
      return Promise.resolve({
        ok: true,
        value: { ...delta, rows: Buffer.concat(delta.rows), uptimeMs: 0, machine: [] },
      });
    };
    const self = { id: 1, name: 'n1' };
    const cluster = new ClusterView(
      { peers: { self, nodes: [self, other], call, on: () => undefined } } as never,
      { snapshot: () => Promise.resolve({ rows: [], uptimeMs: 0, machine: new Map() }) } as never,
      () => Promise.resolve('anna'),
    );
    const read = async (kinds: string[], reader: Reader): Promise<string> =>
      (await cluster.snapshot(kinds, reader)).toString('latin1');
    return { other, read };
  }

  test.each([
    ["root's process, to a user who requests no private file", 0, []],
    ["the user's own setuid process, which only root could read", 1000, ['environ']],
  ])('never shows the stale environment of %s', async (_title, uid, kinds) => {
    const { other, read } = clusterWithSecret(uid);
    expect(await read(['environ', 'restricted'], ROOT)).toContain('secret');
    other.isUp = false;
    const view = await read(kinds, USER);
    expect(view).toContain('public-name');
    expect(view).not.toContain('secret');
  });

  test("ignores a kind with a comma, which would share the cache of root's request", async () => {
    const { other, read } = clusterWithSecret(0);
    await read(['environ', 'exe,restricted'], USER);
    expect(other.requestedKinds).toEqual(['environ']);
  });
});

test('sends an unresponsive node one call at a time', async () => {
  const second = Promise.withResolvers<unknown>();
  const call = jest.fn(() => second.promise).mockResolvedValueOnce({ ok: false });
  const [self, other] = [1, 2].map((id) => ({ id, name: `n${id}` }));
  const localView = { snapshot: () => Promise.resolve({ rows: [], uptimeMs: 0, machine: new Map() }) };
  const cluster = new ClusterView(
    { peers: { self, nodes: [self, other], call, on: () => undefined } } as never,
    localView as never,
    () => Promise.resolve('anna'),
  );
  const requestView = (): Promise<unknown> => cluster.snapshot([], { uid: 0, gid: 0 });
  for (let count = 0; count < 5; count++) await requestView();
  expect(call).toHaveBeenCalledTimes(2);
  second.resolve({ ok: false });
  await new Promise(setImmediate);
  await requestView();
  expect(call).toHaveBeenCalledTimes(3);
});
