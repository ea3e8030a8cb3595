// Tests the filters on data that a node receives from a rootless agent, which is an agent that runs as an
// ordinary user (its owner) and migrates only JavaScript tasks. A rootless agent is trusted only about itself
// and its owner's tasks. The ID of a process's home node is `pid >> 16`. Also tests how the common name in
// a certificate identifies a member.
import { commonNameOf, memberOf } from '../../../../../agent/cluster/rpc/member-names';
import {
  filterChange,
  filterLoadReports,
  filterMembershipMessage,
  filterReply,
} from '../../../../../agent/cluster/rpc/rootless-filter';
import type { Process__Output } from '../../../../../proto';
import { alias } from '../../../../../proto/pid';
import { DEFAULT_MEMBERSHIP } from '../../../../../agent/cluster/swim/config';
import type { MemberUpdate } from '../../../../../agent/cluster/swim/messages';
import { membershipStep } from '../../../../../agent/cluster/swim/failure-detector';
import { createMembership, isDegraded, selfUpdate } from '../../../../../agent/cluster/swim/state';
import { sampleEntry, sampleProcess } from '../../../cli/standalone/samples';

const rootNode = { id: 2, name: 'n2', address: '10.0.0.2', port: 7700 };
const rootlessNode = {
  ...rootNode,
  id: 5,
  name: 'laptop',
  owner: { uid: 1000, gid: 1000, userName: 'alice', groupName: 'users' },
};

function filterProcesses(
  sender: typeof rootlessNode,
  processes: Process__Output[],
  pids: number[],
): Process__Output[] {
  return filterReply('ListProcesses', { processes, unreachable: [] }, sender, { pids }).processes;
}

test("does not let a rootless agent attach its task to another node's tree", () => {
  const row = sampleProcess({ pid: (5 << 16) + 70, node: 5, treeRoot: (1 << 16) + 71 });
  expect(filterProcesses(rootlessNode, [row], [])).toMatchObject([{ treeRoot: 0 }]);
});

test("drops a rootless agent's load reports about other nodes, and its owners of threads", () => {
  const reply = { updates: [{ node: 1 }, { node: 5 }] } as never;
  expect(filterReply('Reserve', reply, rootlessNode, {}).updates).toEqual([{ node: 5 }]);
  const pids = [(5 << 16) + 70, (1 << 16) + 70];
  expect(filterReply('ResolveThreads', { pids }, rootlessNode, {}).pids).toEqual([pids[0], 0]);
});

test('keeps only the own tasks of a rootless agent and attributes them to its owner', () => {
  const reported = [
    { pid: alias(5, 77), home: 5, uid: 501 },
    { pid: (5 << 16) + 9, home: 1, uid: 0 },
    { pid: (1 << 16) + 9, home: 5, uid: 0 },
    { pid: alias(2, 77), uid: 0 },
  ].map(sampleProcess);
  expect(filterProcesses(rootlessNode, reported, []).map(({ pid, home, uid }) => [pid, home, uid])).toEqual([
    [alias(5, 77), 5, 1000],
    [(5 << 16) + 9, 5, 1000],
  ]);
  // A caller that looks for another home node's process would trust the first answer, so an answer about a
  // different PID must be dropped.
  expect(filterProcesses(rootlessNode, reported, [(6 << 16) + 9])).toEqual([]);
  expect(filterProcesses(rootlessNode, reported, [(5 << 16) + 9])).toHaveLength(1);
});

const EMPTY_CHANGE = {
  ...{ isSnapshot: false, timeMs: 0, nodes: [], removedNodes: [], processes: [], removedPids: [], idle: [] },
  ...{ entries: [], migrations: [], migrationsChanged: false, viewer: null },
};

test('drops the watch updates of a rootless agent about the processes of other nodes', () => {
  const processes = [
    { pid: (2 << 16) + 9, node: 3 },
    { pid: (1 << 16) + 9, node: 2 },
    { pid: (1 << 16) + 10, node: 1 },
  ].map(sampleProcess);
  const migrations = [
    { pid: (2 << 16) + 9, source: 2, target: 1 },
    { pid: (1 << 16) + 9, source: 1, target: 2 },
  ];
  expect(filterChange(rootlessNode, { ...EMPTY_CHANGE, processes, migrations })).toEqual(EMPTY_CHANGE);
});

test('attributes the history of a rootless agent to that agent, and keeps only its own tasks', () => {
  const span = {
    comm: 'a',
    home: 1,
    uid: 0,
    startMs: 0,
    endMs: 0,
    demandCenti: 1,
    usedCenti: 1,
    rssBytes: 1,
  };
  const spans = [
    { ...span, pid: (5 << 16) + 9 },
    { ...span, pid: (1 << 16) + 9 },
  ];
  const history = {
    nodes: [1, 2].map((node) => ({ node, startMs: 0, intervalMs: 1, loadCenti: [], spans })),
  };
  expect(filterReply('History', history, rootlessNode, {}).nodes).toMatchObject([
    { node: 5, spans: [{ pid: (5 << 16) + 9, uid: 1000 }] },
  ]);
});

test('attributes the log entries of a rootless agent to that agent', () => {
  const reply = { entries: [sampleEntry({ node: 1 })], unreachable: ['n1'] };
  expect(filterReply('Log', reply, rootlessNode, {})).toEqual({
    entries: [sampleEntry({ node: 5 })],
    unreachable: [],
  });
});

test('keeps only SWIM rumors about the sender, and plausible rumors that the receiver can refute', () => {
  const update = (nodeId: number, overrides: Partial<MemberUpdate> = {}): MemberUpdate => ({
    nodeId,
    status: 'dead',
    incarnation: 1,
    bootEpoch: 7,
    bootId: '',
    by: 5,
    ...overrides,
  });
  const updates = [
    update(5),
    update(3),
    update(1),
    update(1, { bootEpoch: 8 }),
    update(1, { incarnation: 2 ** 31 }),
  ];
  const self = { id: 1, epoch: 7 };
  const refutable = update(1, { status: 'left' });
  expect(filterMembershipMessage(5, self, { kind: 'ping', seq: 1, updates })).toEqual({
    kind: 'ping',
    seq: 1,
    updates: [updates[0], refutable],
  });
  expect(filterMembershipMessage(5, self, { kind: 'sync', wantsReply: true, members: updates })).toEqual({
    kind: 'sync',
    wantsReply: true,
    members: [updates[0], refutable],
  });
  const before = createMembership(DEFAULT_MEMBERSHIP, { nodeId: 1, bootEpoch: 7, bootId: 'x' }, 0);
  const message = filterMembershipMessage(5, self, { kind: 'rumors', updates });
  const { state } = membershipStep(before, { kind: 'message', from: 5, message }, 1, () => 0.5);
  expect(selfUpdate(state)).toMatchObject({ status: 'alive', incarnation: 2 });
  // A degraded node (one that distrusts its own timing) receives no work, so the sender could otherwise keep
  // this node idle at will.
  expect(isDegraded(state)).toBe(false);
});

test('attributes every rumor to the sender', () => {
  const rumor = { nodeId: 5, status: 'suspect', bootEpoch: 7, bootId: '' } as const;
  const updates = [1, 2, 3].map((number) => ({ ...rumor, incarnation: number, by: number }));
  expect(filterMembershipMessage(5, { id: 1, epoch: 7 }, { kind: 'rumors', updates })).toEqual({
    kind: 'rumors',
    updates: updates.map((update) => ({ ...update, by: 5 })),
  });
});

test("counts a rootless agent's ack only for a ping to that agent", () => {
  const ack = filterMembershipMessage(5, { id: 1, epoch: 7 }, { kind: 'ack', seq: 1, updates: [] });
  expect(ack).toMatchObject({ onlyTarget: 5 });
});

test('keeps only the load report of the sender', () => {
  const [ownReport, otherReport] = [{ node: 5 }, { node: 1 }] as never[];
  expect(
    filterLoadReports(5, {
      facts: [ownReport!, otherReport!],
      window: { wantsReply: true, reports: [otherReport!, ownReport!], rows: [], columns: 0 },
    }),
  ).toEqual({ facts: [ownReport], window: { wantsReply: true, reports: [ownReport], rows: [], columns: 0 } });
  expect(filterLoadReports(5, { facts: [], window: null })).toEqual({ facts: [], window: null });
});

test.each([
  ['krg-node-3', { id: 3 }],
  ['krg-worker-4', { id: 4, isWorker: true }],
  ['krg-worker-0', undefined],
  ['krg-worker-4-1000-100', undefined],
  ['krg-host-4', undefined],
  [
    'krg-tasks-5-1000-100-YWxpY2U6dXNlcnM',
    { id: 5, owner: { uid: 1000, gid: 100, userName: 'alice', groupName: 'users' } },
  ],
  [
    'krg-tasks-5-1000-100-YS5iQMO8Og.2',
    { id: 5, tenure: 2, owner: { uid: 1000, gid: 100, userName: 'a.b@ü', groupName: '' } },
  ],
  ['krg-tasks-5-1000-100', undefined],
  ['krg-tasks-5-1000-100-OnVzZXJz', undefined], // no user name
  ['krg-tasks-5-1000-100-YTpiOmM', undefined], // three names
  ['krg-tasks-5-0-100-YWxpY2U6dXNlcnM', undefined],
  ['krg-tasks-5-1000-0-YWxpY2U6dXNlcnM', undefined],
  ['krg-tasks-256-1000-100-YWxpY2U6dXNlcnM', undefined],
  ['krg-tasks-5-4294967295-100-YWxpY2U6dXNlcnM', undefined],
  ['krg-tasks-5-1000', undefined],
  ['krg-tasks-05-1000-100-YWxpY2U6dXNlcnM', undefined],
  [['krg-node-3', 'krg-node-4'], undefined],
  [undefined, undefined],
])('the common name %j identifies the member %j', (name, member) => {
  expect(memberOf(name)).toEqual(member);
  if (member !== undefined) expect(commonNameOf(member)).toBe(name);
});
