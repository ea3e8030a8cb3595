// Tests the output and argument errors of `krgadm nodes`, `krgadm cluster` and `krgadm log` against a fake
// agent (krgd).
import { krgadm } from '../../../../../cli/standalone/krgadm/krgadm';
import { showLog } from '../../../../../cli/in-agent/krgadm/log';
import type { NodeList } from '../../../../../proto';
import { captureTerminal, runTool } from '../captured-terminal';
import { startFakeAgent, type FakeAgent } from '../fake-agent';
import { sampleEntry, sampleNode } from '../samples';
import { refusalStderr } from '../../../../helpers/refusal-matchers';

const NODES = [
  sampleNode({ id: 10, name: 'gamma', state: 'unreachable', load: 9 }),
  sampleNode({ id: 1, name: 'alpha', load: 2.5, cpus: 4, guests: 1, remoteCount: 3 }),
  sampleNode({ id: 2, name: 'beta', speed: 1.25, memTotalBytes: 2 ** 30, memFreeBytes: 2 ** 20 }),
];

let agent: FakeAgent;
let nodes: NodeList | { code: number; details: string };
let balanceRequests: boolean[] = [];
let unreachable: string[] = [];
/** The nodes that do not answer, for successive log requests. */
let logOutages: string[][] = [];
/** Further entries for the next log request. */
const extraLogTexts: string[] = [];

beforeAll(async () => {
  agent = await startFakeAgent({
    nodes: () => nodes,
    inventories: () => ({
      nodes: [
        {
          node: 1,
          machine: 'Dell Inc. PowerEdge R640',
          processor: 'Intel Xeon Gold 6130',
          cpus: 32,
          memoryBytes: 2 ** 35,
          kernel: '6.12.1',
          distribution: 'Debian GNU/Linux 13',
          disks: [{ name: 'sda', kind: 'SSD', sizeBytes: 2 ** 39 }],
          gpus: ['NVIDIA A2'],
          networks: [{ name: 'eno1', mbitPerS: 10_000 }, { name: 'eno2' }],
          users: [
            { uid: 1000, name: 'alice' },
            { uid: 1001, name: 'carol' },
          ],
        },
        {
          node: 10,
          users: [
            { uid: 1000, name: 'bob' },
            { uid: 1001, name: 'carol' },
          ],
        },
      ],
      unreachable: ['beta'],
    }),
    balance: ({ on }) => {
      balanceRequests.push(on);
      return { unreachable };
    },
    log: ({ last, omitRoutine }) => ({
      unreachable: logOutages.shift() ?? [],
      entries: [
        sampleEntry({ node: 2, timeMs: 3000, kind: 'migration', text: '65601 (awk)\x1b[2J came from alpha' }),
        ...(last === 1 ? [] : [sampleEntry({ node: 1, timeMs: 1000, kind: 'node', text: 'beta is online' })]),
        ...(omitRoutine
          ? []
          : [sampleEntry({ node: 1, timeMs: 2000, kind: 'decision', text: '65601 (awk) goes to beta' })]),
        ...extraLogTexts.splice(0).map((text) => sampleEntry({ text })),
      ],
    }),
  });
});
afterAll(() => agent.stop());
beforeEach(() => {
  nodes = { nodes: NODES };
  balanceRequests = [];
  unreachable = [];
  logOutages = [];
});

test.each([[['nodes', 'status']], [['nodes']]])('%j prints one line for each node', async (argv) => {
  expect(await runTool(krgadm, argv)).toEqual({
    status: 0,
    out: [
      'NAME  STATE       ID CPUS LOAD        MEM GUESTS REMOTE',
      'alpha online       1    4 2.50  2.0G/8.0G      1      3',
      'beta  online       2    1 0.00 1023M/1.0G      0      0',
      'gamma unreachable 10    -    -          -      -      -',
      '',
    ].join('\n'),
    err: '',
  });
});

test('prints only the nodes selected by ID, range or name', async () => {
  expect((await runTool(krgadm, ['nodes', 'status', '-n', '1-2'])).out).toMatch(
    /^NAME .*\nalpha .*\nbeta .*\n$/,
  );
  expect((await runTool(krgadm, ['nodes', '--nodes', 'gamma', '--no-headers'])).out).toBe(
    'gamma unreachable 10 - - - - -\n',
  );
});

test('rejects unknown nodes and malformed node lists', async () => {
  expect(await runTool(krgadm, ['nodes', 'status', '-n', '7'])).toMatchObject({ status: 1, out: '' });
  expect(await runTool(krgadm, ['nodes', 'status', '-n', '1,,2'])).toMatchObject({ status: 2, out: '' });
});

test('prints the status and hardware inventory of all nodes with --long', async () => {
  const { status, out, err } = await runTool(krgadm, ['nodes', 'status', '--long']);
  expect({ status, err }).toEqual({
    status: 0,
    err: 'krgadm: user 1000 is alice on alpha and bob on gamma: processes of this user cannot migrate between these nodes\nkrgadm: node beta did not report its hardware in time; try again\n',
  });
  expect(out).toBe(
    [
      'ID NAME  ADDRESS         STATE       LOAD CPUS SPEED        MEM GUESTS REMOTE',
      ' 1 alpha 10.77.0.1:7077  online      2.50    4  1.00  2.0G/8.0G      1      3',
      ' 2 beta  10.77.0.2:7077  online      0.00    1  1.25 1023M/1.0G      0      0',
      '10 gamma 10.77.0.10:7077 unreachable    -    -     -          -      -      -',
      '',
      'NODE  PART      DESCRIPTION',
      'alpha machine   Dell Inc. PowerEdge R640',
      'alpha processor 32 x Intel Xeon Gold 6130',
      'alpha memory    32G',
      'alpha system    Debian GNU/Linux 13, Linux 6.12.1',
      'alpha disk      sda 512G SSD',
      'alpha gpu       NVIDIA A2',
      'alpha network   eno1 10000 Mbit/s',
      'alpha network   eno2',
      '',
    ].join('\n'),
  );
});

test.each([[['cluster', 'status']], [['cluster']]])('%j prints the number of online nodes', async (argv) => {
  expect(await runTool(krgadm, argv)).toEqual({ status: 0, out: 'status: up on 2 nodes\n', err: '' });
});

test('without a local agent, cluster status reports "down" and succeeds, but cluster start fails', async () => {
  process.env['KRG_SOCKET'] = '/nonexistent/krgd.sock';
  try {
    expect(await runTool(krgadm, ['cluster', 'status'])).toEqual({
      status: 0,
      out: 'status: down\n',
      err: '',
    });
    expect(await runTool(krgadm, ['cluster', 'start'])).toEqual({
      status: 1,
      out: 'Starting cluster... fail (cluster not running)\n',
      err: expect.stringMatching(
        refusalStderr('krgadm', 'agent-not-running', '/nonexistent/krgd.sock'),
      ) as string,
    });
  } finally {
    process.env['KRG_SOCKET'] = agent.socketPath;
  }
});

test('cluster status exits 1 when the agent returns an error', async () => {
  nodes = { code: 13, details: 'broken' };
  expect(await runTool(krgadm, ['cluster', 'status'])).toMatchObject({ status: 1, out: 'status: error\n' });
});

test('switches load balancing on and off, and migrates no process with --stay', async () => {
  expect(await runTool(krgadm, ['cluster', 'start'])).toEqual({
    status: 0,
    out: 'Starting cluster... done\n',
    err: '',
  });
  expect(await runTool(krgadm, ['cluster', 'stop', '--stay'])).toEqual({
    status: 0,
    out: 'Stopping cluster... done\n',
    err: '',
  });
  expect(balanceRequests).toEqual([true, false]);
});

test('reports the unreachable nodes and exits 1', async () => {
  unreachable = ['gamma'];
  expect(await runTool(krgadm, ['cluster', 'stop', '--stay'])).toEqual({
    status: 1,
    out: 'Stopping cluster... done\n',
    err: 'krgadm: node gamma did not answer; its setting is unchanged, so repeat this command when it is online\n',
  });
});

test('prints the logs of all nodes in time order, with control characters replaced', async () => {
  const { status, out } = await runTool(krgadm, ['log', '--all']);
  expect(status).toBe(0);
  expect(out.replace(/^\S+ \S+ /gm, '')).toBe(
    'alpha node beta is online\nalpha decision 65601 (awk) goes to beta\nbeta migration 65601 (awk)?[2J came from alpha\n',
  );
  expect(out).toMatch(/^\d{4}-\d\d-\d\d \d\d:\d\d:01\.000 alpha/);
});

test('omits scheduler decisions from the log, unless the log is about one process', async () => {
  expect((await runTool(krgadm, ['log'])).out).toMatch(/^.* alpha node .*\n.* beta migration .*\n$/);
  expect((await runTool(krgadm, ['log', '65601'])).out).toContain('alpha decision 65601');
});

const logWarning = (node: string): string =>
  `krgadm: node ${node} did not answer; its log entries are not shown\n`;

test('warns about a node that is missing from the log, and still succeeds', async () => {
  logOutages = [['gamma']];
  expect(await runTool(krgadm, ['log'])).toMatchObject({ status: 0, err: logWarning('gamma') });
});

test('warns once per outage of a node while following the log', async () => {
  logOutages = [['gamma'], ['gamma', 'beta'], ['beta'], ['beta', 'gamma']];
  const terminal = captureTerminal('krgadm');
  const standalone = { ...terminal.standalone(), pause: () => Promise.resolve() };
  await showLog({ follow: true }, { ...terminal, standalone: () => standalone }, 3);
  expect(terminal.err()).toBe(['gamma', 'beta', 'gamma'].map(logWarning).join(''));
});

test('prints only the newest log entries with -n', async () => {
  expect((await runTool(krgadm, ['log', '-n', '1'])).out).toMatch(/^\S+ \S+ beta migration [^\n]*\n$/);
});

test.each([
  [['log', '-n', '0'], /^krgadm: invalid line count "0"; use a number from 1/],
  [['foo'], /^krgadm: unknown command 'foo'; see krgadm --help\n$/],
  [
    ['cluster', 'foo'],
    /^krgadm: unknown command 'foo'; use one of status, start, stop, wait_start, poweroff, reboot, upgrade; see krgadm cluster --help\n$/,
  ],
  [
    ['nodes', 'sub'],
    /^krgadm: unknown command 'sub'; use one of status, add, del, expel, drain, reboot, wake; see krgadm nodes --help\n$/,
  ],
  [
    ['node', 'expel', 'n2'],
    /^krgadm: unknown command 'expel'; you may mean krgadm nodes expel; see krgadm node --help\n$/,
  ],
  [['nodes', 'block'], /^krgadm: unknown command 'block'; you may mean krgadm node block; see/],
  [['node'], /^krgadm: missing subcommand; use one of status, isup, .*; see krgadm node --help\n$/],
  [['nodes', 'status', '--foo'], /^krgadm: unknown option '--foo'; see krgadm nodes status --help\n$/],
  [['cluster', 'reboot', '-n', '2'], /^krgadm: unknown option '-n'; see krgadm cluster reboot --help\n$/],
  [['cluster', '--force'], /^krgadm: unknown option '--force'; see krgadm cluster status --help\n$/],
  [
    ['cluster', 'poweroff', '--command=true'],
    /^krgadm: unknown option '--command=true'; see krgadm cluster poweroff --help/,
  ],
  [['nodes', 'expel', '--nodes', '2'], /^krgadm: unknown option '--nodes'; see krgadm nodes expel --help/],
  [['token', 'revoke', 'abc', '--once'], /^krgadm: unknown option '--once'; see krgadm token revoke --help/],
])('rejects %j with a usage error', async (argv, message) => {
  const { status, out, err } = await runTool(krgadm, argv);
  expect({ status, out }).toEqual({ status: 2, out: '' });
  expect(err).toMatch(message);
});

test('accepts the options of a subcommand before its name', async () => {
  expect(await runTool(krgadm, ['cluster', '--stay', 'stop'])).toMatchObject({ status: 0, err: '' });
  expect(balanceRequests).toEqual([false]);
  const { out } = await runTool(krgadm, ['nodes', '-n', '2', 'status', '--json']);
  expect(JSON.parse(out)).toMatchObject([{ id: 2 }]);
});

test('the help of a subcommand lists only the options of that subcommand', async () => {
  const { status, out } = await runTool(krgadm, ['nodes', 'expel', '--help']);
  expect(status).toBe(0);
  expect(out.match(/--[a-z]+/g)).toEqual(['--all', '--guests', '--help']);
});

test('prints the help and exits 0 when run without arguments', async () => {
  const { status, out } = await runTool(krgadm, []);
  expect(status).toBe(0);
  expect(out).toMatch(/^Usage: krgadm/);
});

test('escapes C1 control characters in JSON output', async () => {
  const text = '\u009b2J';
  nodes = { nodes: [sampleNode({ name: text })] };
  extraLogTexts.push(text);
  for (const command of [['nodes', 'status'], ['log']])
    expect((await runTool(krgadm, [...command, '--json'])).out).toContain('"\\u009b2J"');
});
