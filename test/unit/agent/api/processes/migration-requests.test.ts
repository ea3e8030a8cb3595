// Tests the routing of migration requests. A request goes only to the process's home node (the node where the
// process started). All nodes are queried only if the home node does not know which process tree the process
// belongs to.
import { MigrationRequests } from '../../../../../agent/api/processes/migration-requests';
import { SYSTEM_ACTOR } from '../../../../../agent/platform/native/may-signal';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const REMOTE_PID = 65_600; // home n1; runs on n2 with one child
const CHILD_PID = 65_601;
const FORKED_BY_GUEST_PID = 100_000; // Forked on n1 by a guest (a migrated process) that has since left n1.
const OTHER_HOME_PID = 131_100; // home n2

/**
 * Requests a migration on node n1 of a three-node cluster. Returns the refusal, if any, and the calls made.
 */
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
    needsPermission: false,
    nodeFiles: false,
    nodeNetwork: false,
    ioBound: false,
    force: false,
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

test('migrates a remote tree again without querying other nodes', async () => {
  expect(await migrate(REMOTE_PID)).toEqual({ callees: ['coordinator'] });
});

test('truncates the reason that a user gives and attributes it to that user', async () => {
  const reasons: string[] = [];
  await migrate(REMOTE_PID, { uid: 1000, gid: 1000, pid: 0 }, reasons);
  expect(reasons).toEqual([`reason given by user 1000: ${'by root'.padEnd(100)}`]);
});

test('forwards the request to the home node of the process', async () => {
  expect(await migrate(OTHER_HOME_PID)).toEqual({ callees: ['Migrate n2'] });
});

test('refuses the child of a remote tree using only the records of the home node', async () => {
  expect(await migrate(CHILD_PID)).toEqual({
    callees: [],
    refusal: refusalLike('part-of-tree', CHILD_PID, REMOTE_PID),
  });
});

test('queries all nodes for a process that a guest forked here before leaving', async () => {
  expect(await migrate(FORKED_BY_GUEST_PID)).toEqual({
    callees: ['everybody'],
    refusal: refusalLike('part-of-tree', FORKED_BY_GUEST_PID, REMOTE_PID),
  });
});
