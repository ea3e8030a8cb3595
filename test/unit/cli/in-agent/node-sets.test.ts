// Tests `krgadm allow` and `krgadm deny` against a fake agent (krgd). The commands change a process's node
// sets: the nodes on which the process may or may not run. Also tests the krgps columns for node sets, and
// how `krgadm nodes` shows a node that is being drained of processes.
import { krgadm } from '../../../../cli/standalone/krgadm/krgadm';
import { krgps } from '../../../../cli/in-agent/krgps';
import type { CapabilityReply, CapabilityRequest__Output } from '../../../../proto';
import { runTool } from '../standalone/captured-terminal';
import { startFakeAgent, type FakeAgent } from '../standalone/fake-agent';
import { sampleNode, sampleProcess } from '../standalone/samples';
import { refusalStderr } from '../../../helpers/refusal-matchers';

let agent: FakeAgent;
let requests: CapabilityRequest__Output[] = [];
let reply: CapabilityReply = {};
beforeAll(async () => {
  agent = await startFakeAgent({
    capabilities: (request) => {
      requests.push(request);
      return reply;
    },
    nodes: () => ({
      nodes: [
        sampleNode({ id: 1 }),
        sampleNode({ id: 2, admission: 'draining' }),
        sampleNode({ id: 3, state: 'dead', admission: 'draining' }),
      ],
    }),
    listProcesses: () => ({
      processes: [sampleProcess({ allow: [1, 3], deny: [2] }), sampleProcess({ pid: 65_602 })],
    }),
  });
});
afterAll(() => agent.stop());
beforeEach(() => {
  requests = [];
  reply = {};
});

test.each([
  ['allow', 'node3,1-2', '3,1,2'],
  ['deny', '2', '2'],
  ['allow', 'all', 'all'],
  ['deny', 'none', 'none'],
])('sends %s %s to the agent, with node names resolved to IDs', async (verb, list, spec) => {
  expect(await runTool(krgadm, [verb, '65601', list])).toEqual({ status: 0, out: '', err: '' });
  expect(requests).toEqual([
    { pid: 65_601, changes: [{ set: verb, spec }], deputy: false, record: '', actor: null },
  ]);
});

test('prints the note that the agent returns, with control characters replaced', async () => {
  reply = { note: '65601 (a\u001bwk) is on node1, where it is no longer allowed to run' };
  expect((await runTool(krgadm, ['deny', '65601', '1'])).out).toBe(
    '65601 (a?wk) is on node1, where it is no longer allowed to run\n',
  );
});

test.each([
  [
    ['allow', '65601', 'node9'],
    expect.stringMatching(
      refusalStderr('krgadm', 'unknown-node-name', '"node9"', '1 (node1), 2 (node2), 3 (node3)'),
    ) as string,
  ],
  [
    ['deny', '65601', 'all'],
    expect.stringMatching(
      refusalStderr('krgadm', 'unknown-node-name', '"all"', '1 (node1), 2 (node2), 3 (node3)'),
    ) as string,
  ],
  [['deny', 'x', '1'], expect.stringMatching(refusalStderr('krgadm', 'invalid-pid', '"x"')) as string],
])('rejects %j without requesting a change', async (argv, err) => {
  expect(await runTool(krgadm, argv)).toEqual({ status: 2, out: '', err });
  expect(requests).toEqual([]);
});

test('krgps shows the allow and deny sets as node names', async () => {
  expect((await runTool(krgps, ['-o', 'pid,allow,deny'])).out).toBe(
    '  PID ALLOW       DENY\n65601 node1,node3 node2\n65602 all         none\n',
  );
});

test('shows draining and dead nodes with -l, but only online and unreachable without -l', async () => {
  expect(
    (await runTool(krgadm, ['nodes', '-l'])).out
      .split('\n')
      .slice(1, 4)
      .map((line) => line.trim().split(/\s+/)[3]),
  ).toEqual(['online', 'draining', 'dead']);
  expect((await runTool(krgadm, ['nodes'])).out).toMatch(
    / online +1 .*\n.* online,draining +2 .*\n.* dead +3 /,
  );
});
