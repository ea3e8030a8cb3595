// Tests how the search for an unknown ID treats the nodes that do not answer.
import { ThreadResolver } from '../../../../../agent/migration/trees/thread-resolver';
import { localRange } from '../../../../../proto';
import { ok, refuse } from '../../../../../proto/errors';

const PID = localRange(1).low;
const TIMEOUT = refuse('peer-timeout', { node: 'n2', from: 'n1', endpoint: 'n2:7700', seconds: 4 });

/** Searches for PID on n1, which gets `replies` from n2 and n3. */
function search(replies: readonly unknown[], { isReachable = true, ids = [PID] } = {}): Promise<unknown> {
  const agent = {
    table: {
      refreshChanged: () => undefined,
      all: () => [],
      byOuterPid: () => undefined,
      byPid: () => undefined,
    },
    guestNamespace: { initPid: 0 },
    gossip: { failureDetector: { isReachable: () => isReachable } },
    peers: {
      self: { id: 1 },
      otherNodes: [{ id: 2 }, { id: 3 }],
      call: (id: number) => replies[id - 2],
    },
  };
  return new ThreadResolver(agent as never).resolveInCluster(ids);
}

test('reports the timeout of a living node, which may run the process', async () => {
  expect(await search([TIMEOUT, ok({ pids: [0] })])).toEqual([TIMEOUT]);
});

test('reports an unknown ID if only a dead node has not answered', async () => {
  expect(await search([TIMEOUT, ok({ pids: [0] })], { isReachable: false })).toEqual([ok(undefined)]);
});

test("prefers a process to another node's thread with the same ID", async () => {
  expect(await search([ok({ pids: [PID + 1] }), ok({ pids: [PID] })])).toEqual([ok({ node: 3, pid: PID })]);
});

test('lets other work run during a search for thousands of IDs', async () => {
  const otherWork = jest.fn();
  setImmediate(otherWork);
  await search([TIMEOUT, TIMEOUT], { ids: Array<number>(10_000).fill(PID) });
  expect(otherWork).toHaveBeenCalled();
});
