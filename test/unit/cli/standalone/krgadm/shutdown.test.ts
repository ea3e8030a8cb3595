// Tests `krgadm cluster start`, `stop`, `poweroff` and `reboot` against a fake agent (krgd): the order of the
// requests, the output and the exit status. Before the cluster stops, krgadm by default tries to send each
// migrated process back to its home node, where the process started.
import type { DrainEvent, NodeStatus } from '../../../../../proto';
import { krgadm } from '../../../../../cli/standalone/krgadm/krgadm';
import { runTool } from '../captured-terminal';
import { startFakeAgent, type FakeAgent } from '../fake-agent';
import { refusalStderr } from '../../../../helpers/refusal-matchers';

const RETURNED_HOME = { pid: 65602, comm: 'awk', target: 'n1' };
const STUCK = { pid: 65603, comm: 'ssh', reason: 'it has a TCP connection', migratable: true };

let agent: FakeAgent;
let actions: string[];
let unreachable: string[];
let events: DrainEvent[];
let shouldInterrupt: boolean;
let extraNodes: NodeStatus[] = [];
beforeAll(async () => {
  agent = await startFakeAgent({
    nodes: () => ({
      nodes: [
        { id: 1, name: 'n1', state: 'online' },
        { id: 2, name: 'n2', state: 'online' },
        { id: 3, name: 'n3', state: 'dead' },
        ...extraNodes,
      ],
    }),
    balance: ({ on }) => (actions.push(`balance ${on}`), { unreachable }),
    power: ({ action }) => (actions.push(action), { unreachable }),
    expel: ({ node, allGoHome }, stream) => {
      actions.push(`${node} ${allGoHome ? 'home' : ''}`);
      stream.on('end', () => stream.end());
      for (const event of node === '1' ? events : []) stream.write(event);
      if (shouldInterrupt && node === '1') process.emit('SIGINT');
      else stream.write({ done: true });
    },
  });
});
beforeEach(() => {
  [actions, unreachable, events, shouldInterrupt] = [[], [], [RETURNED_HOME], false];
});
afterAll(() => agent.stop());

test.each([
  ['poweroff', 'Shutting down'],
  ['reboot', 'Rebooting'],
])('%s drains every online node before sending the power request', async (verb, progressText) => {
  expect(await runTool(krgadm, ['cluster', verb])).toEqual({
    status: 0,
    out: `65602 (awk) migrated to n1\n${progressText} cluster... done\n`,
    err: '',
  });
  expect(actions.slice(0, 3)).toEqual(['1 home', '2 home', verb]); // n3 is dead, so it is not drained.
});

test('skips and reports a node that runs only JavaScript tasks', async () => {
  extraNodes = [{ id: 4, name: 'laptop', state: 'online', admission: 'tasks' }];
  expect(await runTool(krgadm, ['cluster', 'reboot'])).toMatchObject({
    status: 0,
    out: 'laptop skipped: rootless agent\n65602 (awk) migrated to n1\nRebooting cluster... done\n',
  });
  expect(actions).toEqual(['1 home', '2 home', 'reboot']);
  extraNodes = [];
});

test('keeps the cluster running when a process cannot return home, unless --force is given', async () => {
  events = [RETURNED_HOME, STUCK];
  expect(await runTool(krgadm, ['cluster', 'poweroff'])).toEqual({
    status: 1,
    out: '65602 (awk) migrated to n1\n65603 (ssh) not migrated: it has a TCP connection\nShutting down cluster... fail\n',
    err: expect.stringMatching(
      refusalStderr('krgadm', 'shutdown-drain-incomplete', '1 process could not be migrated'),
    ) as string,
  });
  expect(actions).not.toContain('poweroff');
  unreachable = ['n3'];
  expect(await runTool(krgadm, ['cluster', 'poweroff', '--force'])).toMatchObject({
    status: 1,
    out: expect.stringMatching(/\.\.\. done\n$/) as string,
    err: 'krgadm: node n3 did not acknowledge the poweroff request and may still be running\n',
  });
  expect(actions).toContain('poweroff');
});

test('cancels the reboot on SIGINT', async () => {
  shouldInterrupt = true;
  expect(await runTool(krgadm, ['cluster', 'reboot'])).toEqual({
    status: 1,
    out: 'interrupted; waiting for migrations in progress\n65602 (awk) migrated to n1\nRebooting cluster... fail\n',
    err: expect.stringMatching(refusalStderr('krgadm', 'shutdown-interrupted')) as string,
  });
  expect(actions).not.toContain('reboot');
});

test('stop sends processes home, then disables automatic migration, and reports processes that stay remote', async () => {
  expect(await runTool(krgadm, ['cluster', 'stop'])).toEqual({
    status: 0,
    out: '65602 (awk) migrated to n1\nStopping cluster... done\n',
    err: '',
  });
  expect(actions.slice(0, 3)).toEqual(['1 home', '2 home', 'balance false']);
  events = [STUCK];
  expect(await runTool(krgadm, ['cluster', 'stop'])).toMatchObject({
    status: 1,
    err: 'krgadm: 1 process could not be migrated; processes that did not return home keep running on their current nodes\n',
  });
});

test('start waits for nodes when -n or -a is given', async () => {
  expect(await runTool(krgadm, ['cluster', 'start', '-n', '1-2'])).toEqual({
    status: 0,
    out: 'Waiting for nodes to join... done, 2 of 2 online\nStarting cluster... done\n',
    err: '',
  });
  expect(await runTool(krgadm, ['cluster', 'start', '-a', '2'])).toMatchObject({
    status: 0,
    out: 'Waiting for nodes to join... done, 2 online, 2 required\nStarting cluster... done\n',
  });
  for (const invalidArgs of [
    ['-n', '1', '-a', '2'],
    ['-a', 'x'],
    ['-n', '0'],
  ])
    expect(await runTool(krgadm, ['cluster', 'start', ...invalidArgs])).toMatchObject({ status: 2, out: '' });
});

test('fails with "cluster not running" when the local agent is not running', async () => {
  process.env['KRG_SOCKET'] = '/nonexistent/krgd.sock';
  try {
    for (const verb of ['poweroff', 'reboot', 'stop', 'start']) {
      expect(await runTool(krgadm, ['cluster', verb])).toMatchObject({
        status: 1,
        out: expect.stringMatching(/^\w+[\w ]* cluster\.\.\. fail \(cluster not running\)\n$/) as string,
      });
    }
  } finally {
    process.env['KRG_SOCKET'] = agent.socketPath;
  }
});
