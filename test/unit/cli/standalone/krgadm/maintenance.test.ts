// Tests `krgadm nodes reboot` and the rolling update of all nodes against a fake agent (krgd). Covers
// interrupts, a drain that another administrator has started, and nodes that fail. A node is drained before
// it reboots, and its guests (processes that started on other nodes) migrate back afterwards.
import { guestRange, localRange } from '../../../../../proto/pid';
import type { DrainEvent, Job, NodeStatus, ProcessList } from '../../../../../proto';
import { withAgent } from '../../../../../cli/standalone/connection';
import { krgadm } from '../../../../../cli/standalone/krgadm/krgadm';
import { updateAll } from '../../../../../cli/standalone/krgadm/image-update';
import type { Terminal } from '../../../../../cli/in-agent/command';
import { runTool } from '../captured-terminal';
import { startFakeAgent, type FakeAgent } from '../fake-agent';
import { refusalStderr } from '../../../../helpers/refusal-matchers';

const GUEST = { pid: 65602, comm: 'awk', target: 'n1' };
const OWN_PROCESS = { pid: localRange(2).low, comm: 'sim', home: 2, node: 2, autoMigratable: true };

let agent: FakeAgent;
let actions: string[];
let event: DrainEvent;
let interruptAt: 'boot' | 'return' | undefined;
let list: () => ProcessList;
let jobs: Job[];
let isDrained: boolean;
let thirdNode: NodeStatus;
let remoteCount: number;
beforeAll(async () => {
  const isRebooted = (): boolean => actions.includes('reboot');
  agent = await startFakeAgent({
    nodes: () => {
      const isDown = isRebooted() && interruptAt === 'boot';
      if (isDown) process.emit('SIGINT');
      return {
        nodes: [
          { id: 1, name: 'n1', state: 'online', bootId: 'a' },
          {
            id: 2,
            name: 'n2',
            state: isDown ? 'dead' : 'online',
            bootId: isRebooted() ? 'c' : 'b',
            remoteCount,
          },
          { id: 3, name: 'n3', ...thirdNode },
        ],
      };
    },
    config: () => ({ values: [{ key: 'node.id', value: '1' }] }),
    listProcesses: () => list(),
    jobs: () => ({ jobs }),
    power: ({ action }) => (actions.push(action), {}),
    migrate: () => {
      if (interruptAt === 'return') process.emit('SIGINT');
      return { refusal: { kind: 'busy', message: 'it is on its way' } };
    },
    expel: (_request, stream) => {
      stream.on('end', () => stream.end());
      isDrained = true;
      stream.write(event);
      if (event.refusal === undefined) stream.write({ done: true });
      else stream.end();
    },
  });
});
beforeEach(() => {
  [actions, event, interruptAt, jobs] = [[], GUEST, undefined, []];
  [list, isDrained, thirdNode, remoteCount] = [() => ({}), false, { state: 'online' }, 0];
});
afterEach(() => jest.restoreAllMocks());
afterAll(() => agent.stop());

test('does not reboot a node that is already being drained, even with --force', async () => {
  event = { refusal: { kind: 'busy', message: 'n2 is being emptied already' } };
  expect(await runTool(krgadm, ['nodes', 'reboot', '--force', 'n2'])).toEqual({
    status: 1,
    out: '',
    err: 'krgadm: n2 is being emptied already\n',
  });
  expect(actions).toEqual([]);
});

describe('the check for processes that a reboot would kill', () => {
  beforeEach(() => {
    event = {};
  });

  async function expectRefusal(
    code: 'reboot-would-kill' | 'reboot-processes-unknown',
    detail: string,
  ): Promise<void> {
    expect(await runTool(krgadm, ['nodes', 'reboot', 'n2'])).toMatchObject({
      status: 1,
      err: expect.stringMatching(refusalStderr('krgadm', code, detail)) as string,
    });
    expect(actions).toEqual([]);
  }

  async function expectReboot(): Promise<void> {
    expect(await runTool(krgadm, ['nodes', 'reboot', 'n2'])).toMatchObject({ status: 0, err: '' });
    expect(actions).toEqual(['reboot']);
  }

  /** Makes a node miss every listing. Each listing advances the clock by an hour. */
  function silence(name: string): void {
    let nowMs = performance.now();
    jest.spyOn(performance, 'now').mockImplementation(() => nowMs);
    list = () => ((nowMs += 3_600_000), { unreachable: [name] });
  }

  test('repeats a listing that the node has missed', async () => {
    const replies = [{ unreachable: ['n2'] }, { unreachable: ['n2'] }];
    list = () => replies.shift() ?? { processes: [OWN_PROCESS] };
    await expectRefusal('reboot-would-kill', '(sim)');
    expect(isDrained).toBe(false);
  });

  test.each<[string, string, NodeStatus, number]>([
    ['the node itself', 'n2', {}, 0],
    ['an online node', 'n3', { state: 'online' }, 0],
    ['a suspect node', 'n3', { state: 'suspect' }, 0],
    ['a worker that may run such a process', 'n3', { state: 'online', worker: true }, 1],
  ])('refuses if %s stays silent', async (_label, name, status, count) => {
    [thirdNode, remoteCount] = [status, count];
    silence(name);
    await expectRefusal('reboot-processes-unknown', `${name} did not`);
  });

  test.each<[string, NodeStatus]>([
    ['a dead node', { state: 'dead' }],
    ['a rootless agent', { state: 'online', admission: 'tasks' }],
    ['a worker that runs no such process', { state: 'online', worker: true }],
  ])('ignores the silence of %s', async (_label, status) => {
    thirdNode = status;
    silence('n3');
    await expectReboot();
  });

  test("does not take a process with a pending job's PID for that job", async () => {
    list = () => ({ processes: [OWN_PROCESS] });
    const job = { pid: OWN_PROCESS.pid, uid: 1000, checkpointAgeMs: 1 };
    jobs = [{ ...job, state: 'pending' }];
    await expectRefusal('reboot-would-kill', '(sim)');
    jobs.push({ ...job, state: 'running' });
    await expectReboot();
  });

  test('finds a process that has started during the drain', async () => {
    list = () => ({ processes: isDrained ? [OWN_PROCESS] : [] });
    await expectRefusal('reboot-would-kill', '(sim)');
  });

  test('ignores a child that a guest has forked on the node and taken along', async () => {
    const child = { pid: guestRange(2).low, home: 2, node: 1, treeRoot: localRange(1).low };
    list = () => ({ processes: isDrained ? [child] : [] });
    await expectReboot();
  });
});

test('reports that the guests stay on their new nodes when interrupted during the reboot', async () => {
  interruptAt = 'boot';
  expect(await runTool(krgadm, ['nodes', 'reboot', 'n2'])).toEqual({
    status: 1,
    out: '65602 (awk) migrated to n1\nn2 is rebooting\n',
    err: expect.stringMatching(refusalStderr('krgadm', 'reboot-wait-interrupted', 'n2')) as string,
  });
});

test('lists the guests that have not returned when interrupted while migrating guests back', async () => {
  interruptAt = 'return';
  expect(await runTool(krgadm, ['nodes', 'reboot', 'n2'])).toEqual({
    status: 1,
    out: expect.stringMatching(/\nn2 is back .*\n65602 \(awk\) not migrated back: interrupted\n$/) as string,
    err: expect.stringMatching(refusalStderr('krgadm', 'guest-return-interrupted', 'n2')) as string,
  });
});

test.each<[string, string[], string[], string]>([
  ['a node that refuses', ['2'], [], 'done: n3, n4; failed: n2'],
  ['a node that does not come back', [], ['3'], 'done: n2, n4; failed: n3'],
  ['an image that does not boot', [], ['2', '3', '4'], 'done: none; failed: n2, n3; not started: n4'],
])('summarizes a rolling update with %s', async (_label, refusingNodes, lostNodes, summary) => {
  const booted = new Set<string>();
  const node = (id: number): object => {
    const isLost = booted.has(String(id)) && lostNodes.includes(String(id));
    return { id, name: `n${id}`, state: isLost ? 'dead' : 'online', bootId: String(booted.has(String(id))) };
  };
  const fakeAgent = await startFakeAgent({
    nodes: () => ({ nodes: [2, 3, 4].map(node) }),
    listProcesses: () => ({ processes: [] }),
    power: ({ node: id }) => {
      if (refusingNodes.includes(id)) return { refusal: { kind: 'busy', message: 'no' } };
      booted.add(id);
      return {};
    },
    expel: (_request, stream) => {
      stream.on('end', () => stream.end());
      stream.write({ done: true });
    },
  });
  const update = (_argv: readonly string[], terminal: Terminal): Promise<number> =>
    withAgent(async (client) => {
      const nodes = await client.nodes();
      return updateAll(
        client,
        nodes.ok ? nodes.value.nodes : [],
        1,
        { image: 'new', reboots: 'always', force: false, waitS: 0 },
        { ...terminal, isDisconnected: () => false },
      );
    });
  expect(await runTool(update, [])).toMatchObject({
    status: 1,
    err: expect.stringContaining(`update: ${summary}\n`) as string,
  });
  fakeAgent.stop();
});
