// Tests the krgadm commands that change cluster membership (`nodes add`, `nodes del` and `token`) against a
// fake agent (krgd). The `nodes` commands keep the syntax, output and exit statuses of Kerrighed's krgadm.
import { krgadm } from '../../../../../cli/standalone/krgadm/krgadm';
import {
  selectAwaitedNodes,
  validateSelection,
  selectNodesToRemove,
} from '../../../../../cli/standalone/krgadm/node-selection';
import type { NodeStatus, Refusal__Output } from '../../../../../proto';
import { runTool } from '../captured-terminal';
import { startFakeAgent, type FakeAgent } from '../fake-agent';
import { refusalLike, refusalStderr } from '../../../../helpers/refusal-matchers';
import { type RefusalCode } from '../../../../../proto/errors';

const node = (id: number, state = 'online'): { id: number; name: string; state: string } => ({
  id,
  name: `n${id}`,
  state,
});
const FOUR_NODES = [node(1), node(2), node(3), node(4, 'dead')];
const NO_AUTHORITY: Refusal__Output = {
  kind: 'failed',
  message: "the cluster's authority is on n1: say it there",
  runnable: 0,
  code: '',
  detail: '',
};

let agent: FakeAgent;
let nodes: NodeStatus[];
let removed: number[];
let drainRequests: { node: string; leave: boolean }[];
let hasStuckProcess: boolean;
let isAuthorityRemote: boolean;
beforeAll(async () => {
  agent = await startFakeAgent({
    nodes: () => ({ nodes }),
    listTokens: () =>
      isAuthorityRemote
        ? { refusal: NO_AUTHORITY }
        : { tokens: [{ id: 'abcdefgh', expiresMs: 1_763_700_000_000, maxUses: 1, useCount: 0 }] },
    createToken: ({ hours, maxUses }) => ({ token: `krg1.${hours}.${maxUses}`, address: 'n1:7701' }),
    netboot: () => ({}),
    joinRequests: () => ({ allowed: true }),
    revokeToken: ({ id }) =>
      id === 'abcdefgh' ? {} : { refusal: { ...NO_AUTHORITY, message: `there is no token ${id}` } },
    remove: ({ node: id }) => (removed.push(id), { unreachable: ['n9'] }),
    expel: (request, stream) => {
      drainRequests.push({ node: request.node, leave: request.leavingCluster });
      stream.write({ nodeName: request.node, treeCount: 1 });
      stream.write(
        hasStuckProcess
          ? { pid: 7, comm: 'vi', reason: 'it uses a device', migratable: true }
          : { pid: 7, comm: 'vi', target: 'n1' },
      );
      stream.write({ done: true });
      stream.on('end', () => stream.end());
    },
  });
});
beforeEach(() => {
  [nodes, removed, drainRequests, hasStuckProcess, isAuthorityRemote] = [
    FOUR_NODES.map((member) => ({ ...member })),
    [],
    [],
    false,
    false,
  ];
});
afterAll(() => agent.stop());

test.each([
  [{ nodes: '2,3' }, [2, 3]],
  [{ count: '1' }, [3]],
  [{ total: '1' }, [3, 2]],
  [{ total: '3' }, []],
  [{ all: true }, [3, 2]],
])('%j selects the nodes %j for removal when run on node 1', (selection, ids) => {
  const chosen = selectNodesToRemove(selection, FOUR_NODES, 1, false);
  expect(chosen.ok && chosen.value.map(({ id }) => id)).toEqual(ids);
});

test.each<[object, RefusalCode, string]>([
  [{ nodes: '4' }, 'remove-offline-node', "Unable to suppress node n4 (must be 'online')."],
  [{ nodes: '1-2' }, 'remove-first-node', 'Unable to suppress current node.'],
  [{ count: '3' }, 'too-few-nodes-to-remove', 'Not enough nodes to remove. Aborting.'],
  [{ total: '9' }, 'too-few-nodes-to-remove', 'Not enough nodes to remove. Aborting.'],
])('rejects the selection %j', (selection, code, message) => {
  expect(selectNodesToRemove(selection, FOUR_NODES, 1, false)).toMatchObject({
    ok: false,
    error: refusalLike(code, message),
  });
});

test('selects a dead node with --force, and fails when no other node exists', () => {
  expect(selectNodesToRemove({ nodes: '4' }, FOUR_NODES, 1, true)).toMatchObject({ ok: true });
  expect(selectNodesToRemove({ all: true }, [node(1)], 1, false)).toMatchObject({
    ok: false,
    error: refusalLike('no-node-to-remove', 'No online node to remove.'),
  });
});

test('requires exactly one valid selection option', () => {
  expect(validateSelection({ nodes: '1', all: true })).toEqual(
    refusalLike(
      'conflicting-node-selection',
      'Only one of --all, --count, --total or --nodes option is supported. Aborting.',
    ),
  );
  expect(validateSelection({})).toEqual(refusalLike('missing-node-selection', /^One and only one/));
  expect(validateSelection({ count: 'x' })).toEqual(refusalLike('invalid-node-count', '"x"'));
  expect(validateSelection({ count: '2' })).toBeUndefined();
});

test('can wait for nodes that are not members yet, and rejects invalid node lists', () => {
  expect(selectAwaitedNodes({ nodes: '7,2-3' }, FOUR_NODES)).toEqual({ ok: true, value: { ids: [2, 3, 7] } });
  expect(selectAwaitedNodes({ count: '2' }, FOUR_NODES)).toEqual({ ok: true, value: { online: 5 } });
  expect(selectAwaitedNodes({ total: '2' }, FOUR_NODES)).toEqual({ ok: true, value: { online: 2 } });
  for (const list of ['', '3-2', '0', '256', 'n2', ','.repeat(5000)])
    expect(selectAwaitedNodes({ nodes: list }, FOUR_NODES)).toMatchObject({
      ok: false,
      error: { kind: 'bad-input' },
    });
});

test('nodes del drains and removes a node, and prints Kerrighed-compatible output', async () => {
  expect(await runTool(krgadm, ['nodes', 'del', '-n', '3'])).toEqual({
    status: 0,
    out: '7 (vi) migrated to n1\nRemoving nodes [n3]... done\n',
    err: 'krgadm: node n9 did not answer; it will learn of the removal when it reconnects\n',
  });
  expect([drainRequests, removed]).toEqual([[{ node: 'n3', leave: true }], [3]]);
});

test('nodes del keeps a node that cannot be drained, unless --force is given', async () => {
  hasStuckProcess = true;
  const result = await runTool(krgadm, ['nodes', 'del', '-n', '3']);
  expect(result).toMatchObject({
    status: 1,
    out: '7 (vi) not migrated: it uses a device\n',
    err: expect.stringMatching(
      refusalStderr('krgadm', 'removal-drain-incomplete', 'n3', '1 process could not be migrated'),
    ) as string,
  });
  expect(removed).toEqual([]);
  expect(await runTool(krgadm, ['nodes', 'del', '-n', '3', '--force'])).toMatchObject({ status: 0 });
  expect(removed).toEqual([3]);
});

test('nodes del drains nothing when the certificate authority is on another node', async () => {
  isAuthorityRemote = true;
  expect(await runTool(krgadm, ['nodes', 'del', '-a'])).toMatchObject({
    status: 1,
    out: '',
    err: "krgadm: the cluster's authority is on n1: say it there\n",
  });
  expect(drainRequests).toEqual([]);
});

test('nodes add and cluster wait_start report what they waited for', async () => {
  expect(await runTool(krgadm, ['nodes', 'add', '-n', '1-2'])).toMatchObject({
    status: 0,
    out: 'Waiting for nodes to join... done, 2 of 2 online\nAdding nodes [n1,n2]... done\n',
  });
  expect(await runTool(krgadm, ['nodes', 'add', '-t', '2'])).toMatchObject({
    status: 0,
    out: 'Waiting for nodes to join... done, 3 online, 2 required\nNo present node to add.\n',
  });
  expect(await runTool(krgadm, ['nodes', 'add', '-a'])).toMatchObject({
    status: 0,
    out: 'No present node to add.\n',
  });
  expect(await runTool(krgadm, ['cluster', 'wait_start'])).toMatchObject({
    status: 0,
    out: 'Waiting for cluster to start... done\n',
  });
});

test('creates, lists and revokes tokens, and rejects invalid arguments', async () => {
  expect((await runTool(krgadm, ['token', 'create', '--once'])).out).toBe(
    'krgadm join n1:7701 --token - <<< krg1.24.1\n',
  );
  expect((await runTool(krgadm, ['token'])).out).toMatch(
    /^ID +EXPIRES +USED +FOR\nabcdefgh \S+ \S+ 0 of 1 +nodes\n$/,
  );
  expect(await runTool(krgadm, ['token', 'revoke', 'krg1.abcdefgh.secret.authority'])).toMatchObject({
    status: 0,
    out: '',
  });
  expect(await runTool(krgadm, ['token', 'revoke', 'other'])).toMatchObject({ status: 1 });
  for (const invalidArgs of [
    ['token', 'revoke'],
    ['token', 'create', '--hours', 'x'],
    ['token', 'create', '--uses', '0'],
    ['token', 'create', '--uses', '2', '--once'],
    ['join', 'n1'],
    ['join', '-1:2', '--token', 'x'],
    ['init', '--port', 'x'],
    ['init', '--max-nodes', '100'],
  ]) {
    expect(await runTool(krgadm, invalidArgs)).toMatchObject({ status: 2, out: '' });
  }
});

test.each([
  [
    ['token'],
    [
      {
        id: 'abcdefgh',
        expiresMs: 1_763_700_000_000,
        maxUses: 1,
        useCount: 0,
        uid: 0,
        untrusted: false,
        worker: false,
      },
    ],
  ],
  [['token', 'create'], { address: 'n1:7701', token: 'krg1.24.0', command: 'krgadm join n1:7701 --token -' }],
  [['netboot'], { on: false, interface: null, problem: null, version: null }],
  [['netboot', 'list'], { allowed: true, machines: [], autoApprovalsLeft: 0, untilMs: 0, remembered: [] }],
])('%j prints JSON with --json', async (argv, expected) => {
  const { status, out, err } = await runTool(krgadm, [...argv, '--json']);
  expect([status, JSON.parse(out), err]).toEqual([0, expected, '']);
});
