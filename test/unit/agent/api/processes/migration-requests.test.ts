// Who is asked before a process is moved: its home alone, unless that does not know whose unit it belongs to.
import { MigrationRequests } from '../../../../../agent/api/processes/migration-requests';
import { SYSTEM_ACTOR } from '../../../../../agent/platform/native/may-signal';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const REMOTE_PID = 65_600; // of n1, with a child, on n2
const CHILD_PID = 65_601;
const BORN_IN_GUEST_PID = 100_000; // on n1, in a body that has left since
const OTHER_HOME_PID = 131_100; // of n2

/** What a `migrate` on n1 of a cluster of three nodes does: the refusal, and whom it asked. */
async function migrate(
  pid: number,
  actor = SYSTEM_ACTOR,
  reasons: string[] = [],
): Promise<{ readonly refusal?: object; readonly callees: string[] }> {
  const callees: string[] = [];
  const nodes = [1, 2, 3].map((id) => ({ id, name: `n${id}` }));
  const agent = {
    peers: {
      self: nodes[0],
      nodes,
      members: nodes,
      call: (id: number, name: string) => (
        callees.push(`${name} n${id}`),
        Promise.resolve({ ok: true, value: { node: 3 } })
      ),
    },
    remoteTrees: {
      get: () => undefined,
      all: () => [{ record: { pid: REMOTE_PID, pids: [REMOTE_PID, CHILD_PID] } }],
    },
    table: { refreshChanged: () => undefined, byPid: () => undefined },
    tasks: { outerPid: () => undefined },
  };
  const coordinator = {
    migrate: ({ reason }: { reason: string }) => (
      callees.push('coordinator'),
      reasons.push(reason),
      Promise.resolve({ ok: true, value: { node: 3 } })
    ),
  };
  const processes = {
    clusterProcesses: () => (
      callees.push('everybody'),
      Promise.resolve({ processes: [{ treeRoot: REMOTE_PID }] })
    ),
  };
  const requests = new MigrationRequests(agent as never, coordinator as never, processes as never);
  const { refusal } = await requests.migrate({
    pid,
    target: 'n3',
    reason: 'by root'.padEnd(100_000),
    automatic: false,
    nodeFiles: false,
    nodeNetwork: false,
    ioBound: false,
    limitRunnable: 0,
    mode: '',
    awaitMemory: false,
    actor,
  });
  return {
    callees,
    ...(refusal === undefined || refusal === null ? {} : { refusal }),
  };
}

test('a unit that is away is moved on without a question to the other nodes', async () => {
  expect(await migrate(REMOTE_PID)).toEqual({ callees: ['coordinator'] });
});

test('what a user gives for a reason is short, and said to be his', async () => {
  const reasons: string[] = [];
  await migrate(REMOTE_PID, { uid: 1000, gid: 1000, pid: 0 }, reasons);
  expect(reasons).toEqual([`reason given by user 1000: ${'by root'.padEnd(100)}`]);
});

test('a process of another home is left to that', async () => {
  expect(await migrate(OTHER_HOME_PID)).toEqual({ callees: ['Migrate n2'] });
});

test('a child that is away with its parent is refused by what its home knows', async () => {
  expect(await migrate(CHILD_PID)).toEqual({
    callees: [],
    refusal: refusalLike('part-of-tree', CHILD_PID, REMOTE_PID),
  });
});

test('what was born in a body here and left with it is looked for everywhere', async () => {
  expect(await migrate(BORN_IN_GUEST_PID)).toEqual({
    callees: ['everybody'],
    refusal: refusalLike('part-of-tree', BORN_IN_GUEST_PID, REMOTE_PID),
  });
});
