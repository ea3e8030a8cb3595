// Tests the openMosix-compatible `mosctl` command and its alias `krgadm node` against a fake agent (krgd):
// the requests that the commands send and the output that they print.
import { krgadm } from '../../../../../cli/standalone/krgadm/krgadm';
import { mosctl } from '../../../../../cli/standalone/krgadm/node';
import type { DrainRequest__Output, SchedulerRequest__Output } from '../../../../../proto';
import { runTool } from '../captured-terminal';
import { startFakeAgent, type FakeAgent } from '../fake-agent';
import { sampleNode } from '../samples';
import { refusalStderr } from '../../../../helpers/refusal-matchers';

let agent: FakeAgent;
let requests: (SchedulerRequest__Output | DrainRequest__Output)[] = [];
const GIB = 2 ** 30;
const makeTunable = (name: string, value: string): object => ({
  name,
  value,
  defaultValue: 'off',
  reason: `on: what ${name} does\u001b`,
});
beforeAll(async () => {
  agent = await startFakeAgent({
    config: () => ({ values: [{ key: 'node.id', value: '2' }] }),
    nodes: () => ({
      nodes: [
        sampleNode({ id: 1, address: '10.77.0.1', load: 1.25 }),
        sampleNode({ id: 2, address: '10.77.0.2', speed: 1.5 }),
        sampleNode({ id: 3, address: '10.77.0.3', state: 'dead' }),
        sampleNode({
          id: 4,
          address: '10.77.0.4',
          admission: 'quiet',
          memTotalBytes: 8 * GIB,
          memFreeBytes: 8 * GIB,
        }),
      ],
    }),
    scheduler: (request) => {
      requests.push(request);
      return {
        nodes: [
          { knobs: [makeTunable('stay', 'on'), makeTunable('block', 'off'), makeTunable('pull', 'on')] },
        ],
      };
    },
    expel: (request, stream) => {
      requests.push(request);
      stream.write({ nodeName: 'node1' });
      stream.write({ treeCount: 2, pid: 7, comm: 'vi', reason: 'it uses a device', migratable: true });
      stream.write({ pid: 8, comm: 'awk', target: 'node2' });
      stream.end();
    },
  });
});
afterAll(() => agent.stop());
beforeEach(() => {
  requests = [];
});

test.each([
  [['whois'], '2\n'],
  [['whois', 'node1'], '1\n'],
  [['whois', '10.77.0.3'], '3\n'],
  [['whois', '3'], 'node3 10.77.0.3\n'],
  [['isup'], 'yes\n'],
  [['getload', '1'], '1.25\n'],
  [['getmem', '1'], '6.0G free of 8.0G\n'],
  [['getspeed'], '1.50\n'],
  [['status'], 'node2 is online\nstay is on: what stay does?\n'],
])('%j prints %j, as both mosctl and krgadm node', async (argv, out) => {
  expect(await runTool(mosctl, argv)).toEqual({ status: 0, out, err: '' });
  expect(await runTool(krgadm, ['node', ...argv])).toEqual({ status: 0, out, err: '' });
});

test.each([
  [['isup', '3'], 1, 'no\n', ''],
  [
    ['getload', '3'],
    1,
    '',
    expect.stringMatching(refusalStderr('mosctl', 'node-load-unavailable', 'node3 is dead')) as string,
  ],
  [
    ['getmem', '4'],
    1,
    '',
    expect.stringMatching(refusalStderr('mosctl', 'node-load-hidden', 'node4')) as string,
  ],
  [['stay', 'node9'], 1, '', expect.stringContaining('there is no node named "node9"') as string],
  [
    ['stay', '1', '2'],
    2,
    '',
    "mosctl: too many arguments for 'stay'. Expected 1 argument but got 2: 1, 2; see mosctl stay --help\n",
  ],
  [['setspeed'], 2, '', "mosctl: missing required argument 'speed'; see mosctl setspeed --help\n"],
  [['getyard'], 2, '', "mosctl: unknown command 'getyard'; see mosctl --help\n"],
])('%j exits with status %d and changes nothing', async (argv, status, out, err) => {
  expect(await runTool(mosctl, argv)).toEqual({ status, out, err });
  expect(requests).toEqual([]);
});

test.each([
  [['stay'], '2', 'stay', 'on'],
  [['noquiet', 'node1'], '1', 'quiet', 'off'],
  [['setspeed', '2.5', '1'], '1', 'speed', '2.5'],
  [['setspeed', 'default'], '2', 'speed', 'default'],
])('%j changes one setting on one node', async (argv, node, name, value) => {
  expect(await runTool(mosctl, argv)).toEqual({ status: 0, out: '', err: '' });
  expect(requests).toEqual([{ node, settings: [{ name, value }] }]);
});

test.each([
  [
    'expel',
    'block',
    { guestsOnly: true, bringHome: false },
    'node1 still has guests: 1 process migrated, 1 remaining\n',
  ],
  [
    'bring',
    'lstay',
    { guestsOnly: false, bringHome: true },
    'node1 still has remote processes: 1 process returned, 1 still remote\n',
  ],
])(
  '%s first sets %s, then reports which processes migrated and which stayed',
  async (verb, name, request, summary) => {
    expect(await runTool(mosctl, [verb, '1'])).toEqual({
      status: 1,
      out: `7 (vi) not migrated: it uses a device\n1/2 8 (awk) migrated to node2\n${summary}`,
      err: '',
    });
    expect(requests).toMatchObject([
      { node: '1', settings: [{ name, value: 'on' }] },
      { node: '1', all: false, leavingCluster: false, ...request },
    ]);
  },
);
