// Tests how a node brings its migrated processes back home when those migrations are refused, for example
// because another migration is in progress.
import type { DrainEvent, Refusal } from '../../../../../proto';
import { bringHome, gatherHome } from '../../../../../agent/scheduling/drain/bring-home';

const PID = 65601;

/**
 * Returns the events reported for one process whose successive migration attempts end with `outcomes`. An
 * undefined outcome means success.
 */
async function reportsFor(outcomes: readonly (Refusal | undefined)[]): Promise<DrainEvent[]> {
  const remaining = [...outcomes];
  const reports: DrainEvent[] = [];
  const record = { pid: PID, comm: 'awk', node: 2, pids: [PID] };
  const agent = {
    peers: { self: { id: 1, name: 'n1' } },
    remoteTrees: { all: () => [{ record }], get: () => ({ record }) },
    tasks: { remoteTasks: [] },
  };
  const migrations = { migrateAsSystem: () => Promise.resolve(remaining.shift()) };
  const dependencies = { agent, migrations } as unknown as Parameters<typeof bringHome>[0];
  await bringHome(dependencies, 'test', (event) => void reports.push(event), new AbortController().signal);
  return reports;
}

test('keeps retrying while the process is busy with another migration', async () => {
  const busy: Refusal = { kind: 'busy', message: `${PID} is being moved already` };
  expect(await reportsFor([busy, busy, busy, undefined])).toEqual([
    { treeCount: 1 },
    { pid: PID, comm: 'awk', target: 'n1' },
  ]);
});

test('reports the reason after three refused attempts', async () => {
  const refusal: Refusal = { kind: 'cannot-move', message: 'no' };
  expect(await reportsFor([refusal, refusal, refusal, undefined])).toEqual([
    { treeCount: 1 },
    { pid: PID, comm: 'awk', reason: 'no', migratable: true },
  ]);
});

describe('while all processes return home', () => {
  /** Returns the events on n3, whose one guest has a home node in `state`, and leaves after `stayMs`. */
  async function reportsOnRemoteNode(state: string, stayMs: number): Promise<DrainEvent[]> {
    const reports: DrainEvent[] = [];
    const leavesAtMs = performance.now() + stayMs;
    const agent = {
      peers: { self: { id: 3 }, name: (id: number) => `n${id}` },
      remoteTrees: { all: () => [] },
      tasks: { remoteTasks: [] },
      table: { byPid: () => undefined },
      guests: { all: () => (performance.now() < leavesAtMs ? [{ record: { pid: PID } }] : []) },
    };
    const balancer = { nodes: () => [{ id: 1, state }], acceptsProcesses: () => false };
    const dependencies = { agent, balancer } as unknown as Parameters<typeof gatherHome>[0];
    await gatherHome(dependencies, (event) => void reports.push(event), new AbortController().signal);
    return reports;
  }

  test.each(['suspect', 'unreachable'])(
    'reports no guest that a briefly %s home node fetches',
    async (state) => {
      expect(await reportsOnRemoteNode(state, 300)).toEqual([]);
    },
  );

  test('reports the guest of a home node that stays suspected', async () => {
    jest.useFakeTimers();
    try {
      const reports = reportsOnRemoteNode('suspect', Infinity);
      await jest.advanceTimersByTimeAsync(11_000);
      expect(await reports).toMatchObject([{ pid: PID, reason: 'its home node n1 is unreachable' }]);
    } finally {
      jest.useRealTimers();
    }
  });

  test('reports the guest of a dead home node', async () => {
    expect(await reportsOnRemoteNode('dead', Infinity)).toMatchObject([
      { pid: PID, reason: 'its home node n1 is unreachable' },
    ]);
  });
});
