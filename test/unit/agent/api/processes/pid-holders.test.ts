// Tests the detection of a PID that several processes have, and the routing of signals for such a PID.
import { constants } from 'node:os';
import { PidHolders } from '../../../../../agent/api/processes/pid-holders';
import { Signals } from '../../../../../agent/api/processes/signals';
import { guestRange, localRange, type ControlTarget__Output, type Process } from '../../../../../proto';
import { ok } from '../../../../../proto/errors';

const PID = guestRange(2).low;
const ACTOR = { uid: 0, gid: 0, pid: 0, userName: 'root' };
const ON_N2 = { pid: PID, node: 2, uid: 0, comm: 'tail' };
const ON_N3 = { pid: PID, node: 3, uid: 1500, comm: 'sleep' };
const LISTED_ON_N3 = { node: 3, uid: 1500 };

/** Answers each query with the next listing, and repeats the last listing. */
function createHolders(...listings: Process[][]): { holders: PidHolders; clusterProcesses: jest.Mock } {
  const clusterProcesses = jest.fn(() =>
    Promise.resolve({ processes: (listings.length > 1 ? listings.shift() : listings[0]) ?? [] }),
  );
  return { holders: new PidHolders({ name: (id) => `n${id}` }, { clusterProcesses }), clusterProcesses };
}

test.each<[string, Process[][], boolean]>([
  ['one process', [[ON_N3]], false],
  ['the processes of two users', [[ON_N2, ON_N3]], true],
  ['two like processes of one user', [[{ ...ON_N3, node: 2 }, ON_N3]], true],
  ["another user's frozen process", [[{ ...ON_N2, isFrozenCopy: true }, ON_N3]], true],
  ['the two copies of a migrating process', [[{ ...ON_N3, node: 2, isFrozenCopy: true }, ON_N3]], false],
  ['a process that migrates during the query', [[{ ...ON_N3, node: 2 }, ON_N3], [ON_N3]], false],
])('decides whether the PID of %s is ambiguous', async (_name, listings, isAmbiguous) => {
  const ambiguity = await createHolders(...listings).holders.whyAmbiguous(PID);
  expect(ambiguity?.code).toBe(isAmbiguous ? 'pid-ambiguous' : undefined);
});

test('queries no node about a PID outside the guest ranges', async () => {
  const { holders, clusterProcesses } = createHolders();
  await holders.find([1, localRange(2).low]);
  expect(clusterProcesses).not.toHaveBeenCalled();
});

test('shares a query among concurrent callers', async () => {
  const { holders, clusterProcesses } = createHolders();
  const pids = Array.from({ length: 100 }, (_, index) => PID + index);
  await Promise.all(pids.map((pid) => holders.whyAmbiguous(pid)));
  expect(clusterProcesses.mock.calls).toMatchObject([[{ pids: [PID] }], [{ pids: pids.slice(1) }]]);
});

describe('a signal', () => {
  /** Sends a signal from n1. Returns the result, and each request that another node has received. */
  async function kill(rows: Process[], fields: Partial<ControlTarget__Output>): Promise<unknown> {
    const sent: unknown[] = [];
    const call = (
      node: number,
      _name: string,
      { targets }: { targets: ControlTarget__Output[] },
    ): unknown => {
      sent.push({ node, uid: targets[0]?.listed?.uid });
      return ok({ results: [{ errno: 0 }] });
    };
    const peers = { self: { id: 1 }, members: [{ id: 2 }, { id: 3 }], isTrusted: () => true, call };
    const signals = new Signals({ peers } as never, {} as never, {} as never, createHolders(rows).holders);
    const targets = [{ kind: 'process', id: PID, listed: null, ...fields }];
    const { results = [] } = await signals.actOnCluster({ action: 'kill', value: 15, actor: ACTOR, targets });
    return { ...results[0], sent };
  }

  test.each(['process', 'group'])('is refused for a %s whose ID two processes have', async (kind) => {
    const message = expect.stringContaining('on each of n2, n3') as string;
    expect(await kill([ON_N2, ON_N3], { kind })).toEqual({ message, sent: [] });
  });

  test.each([
    ["another user's process", ON_N2, LISTED_ON_N3],
    ["the same user's process", { ...ON_N3, node: 2 }, LISTED_ON_N3],
    ['another process, after a migration', ON_N2, { ...LISTED_ON_N3, node: 1 }],
  ])('reaches the listed process instead of %s', async (_name, other, listed) => {
    expect(await kill([other, ON_N3], { listed })).toEqual({ errno: 0, sent: [LISTED_ON_N3] });
  });

  test("for a unique PID goes to the assigning node, and names the process's user", async () => {
    expect(await kill([ON_N3], {})).toEqual({ errno: 0, sent: [{ node: 2, uid: ON_N3.uid }] });
  });

  test.each([PID, localRange(2).low])(
    'for PID %i is not delivered to another user than the listed one',
    async (id) => {
      const holder = { kind: 'guest', outerPid: 7, uid: 0 };
      const table = { refreshChanged: () => undefined, byPid: () => holder, byOuterPid: () => holder };
      const agent = { config: {}, peers: { self: { id: 2 } }, remoteTrees: { all: () => [] }, table };
      const signals = new Signals(agent as never, {} as never, {} as never, {} as never);
      const targets = [{ kind: 'process', id, listed: LISTED_ON_N3 }];
      expect(await signals.actLocally({ action: 'kill', value: 0, actor: ACTOR, targets })).toEqual({
        results: [{ errno: constants.errno.ESRCH }],
      });
    },
  );
});
