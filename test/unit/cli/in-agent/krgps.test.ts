// Tests krgps, the cluster-wide ps, against a fake agent (krgd): columns, sort order, line width and errors.
import { krgps } from '../../../../cli/in-agent/krgps';
import type { ListRequest__Output } from '../../../../proto';
import { runTool } from '../standalone/captured-terminal';
import { startFakeAgent, type FakeAgent } from '../standalone/fake-agent';
import { sampleNode, sampleProcess } from '../standalone/samples';
import { refusalStderr } from '../../../helpers/refusal-matchers';

const PROCESSES = [
  sampleProcess({
    pid: 65602,
    home: 1,
    node: 2,
    nmigs: 3,
    state: 'R',
    cpuMs: 3_723_000,
    args: ['awk', 'BEGIN { for (;;) i++ }'],
  }),
  sampleProcess({
    pid: 65601,
    comm: 'bash',
    args: ['-bash'],
    state: 'Ss',
    cantmove: 'it is the leader of a terminal session [terminal-session-leader]',
    tty: 'pts/1',
  }),
  sampleProcess({
    pid: 131_200,
    node: 2,
    home: 2,
    comm: 'cat',
    args: ['cat'],
    cpuMs: 200_000_000,
    rssBytes: 5 * 2 ** 20,
  }),
];
const AGENT = sampleProcess({ pid: 65600, comm: 'krgd', args: ['krgd'], isKrg: true });

let agent: FakeAgent;
let requests: ListRequest__Output[] = [];
let unreachable: string[] = [];
let listed = PROCESSES;

beforeAll(async () => {
  agent = await startFakeAgent({
    listProcesses: (request) => {
      requests.push(request);
      const processes = listed.filter(
        (process) => request.pids.length === 0 || request.pids.includes(process.pid),
      );
      return { processes, unreachable };
    },
    nodes: () => ({ nodes: [sampleNode({ id: 1, name: 'alpha' }), sampleNode({ id: 2, name: 'beta' })] }),
  });
});
afterAll(() => agent.stop());
beforeEach(() => {
  requests = [];
  unreachable = [];
  listed = PROCESSES;
});

test('lists all processes of the cluster, sorted by PID', async () => {
  expect(await runTool(krgps, [])).toEqual({
    status: 0,
    err: '',
    out: [
      '   PID NODE  HOME  NMIGS CANTMOVE                STAT       TIME COMMAND',
      ' 65601 alpha alpha     0 terminal-session-leader Ss     00:00:00 -bash',
      ' 65602 beta  alpha     3 -                       R      01:02:03 awk BEGIN { for (;;) i++ }',
      '131200 beta  beta      0 -                       S    2-07:33:20 cat',
      '',
    ].join('\n'),
  });
});

test('truncates lines to the terminal width, but not the reason, and says how to get the details', async () => {
  const { out, err } = await runTool(krgps, [], 80);
  expect(out.split('\n')).toEqual([
    '   PID NODE  HOME  NMIGS CANTMOVE                STAT       TIME COMMAND',
    ' 65601 alpha alpha     0 terminal-session-leader Ss     00:00:00 -bash',
    ' 65602 beta  alpha     3 -                       R      01:02:03 awk BEGIN { for',
    '131200 beta  beta      0 -                       S    2-07:33:20 cat',
    '',
  ]);
  expect(err).toContain('krgadm why PID');
  const chosen = await runTool(krgps, ['-o', 'cantmove,args'], 40);
  expect(chosen.out).toContain('terminal-session-leader -bash');
  const wide = await runTool(krgps, ['-w'], 72);
  expect(wide.out).toContain('terminal session [terminal-session-leader] Ss     00:00:00 -bash');
  expect(wide.err).toBe('');
});

test.each([
  [{ noAutoReason: 'automatic migration is off' }, 'manual-only'],
  [{ cantmove: 'frozen until home node alpha responds', state: 'Fs' }, 'node-unreachable'],
  [{ cantmove: '12 MiB are still on beta', state: 'Rm' }, 'post-copy'],
  [{ cantmove: 'has not reached a checkpoint for 40 s' }, 'not-ready'],
])('abbreviates the reason %j, which has no code, to %s', async (fields, word) => {
  listed = [sampleProcess(fields)];
  expect((await runTool(krgps, ['-o', 'cantmove='], 80)).out).toBe(`${word}\n`);
});

test('lists krg’s own processes only on request', async () => {
  listed = [AGENT, ...PROCESSES];
  for (const argv of [[], ['-w'], ['--sort', 'node']])
    expect((await runTool(krgps, argv)).out).not.toContain('krgd');
  for (const argv of [['--all'], ['-p', '65600'], ['-o', 'comm']])
    expect((await runTool(krgps, argv)).out).toContain('krgd');
});

test('shows the requested columns, headers and sort order', async () => {
  const { out } = await runTool(krgps, ['-o', 'pid=ID,node', '-o', 'rss=,comm', '--sort=-rss,pid']);
  expect(out).toBe(
    '    ID NODE       COMMAND\n131200 beta  5120 cat\n 65601 alpha 1024 bash\n 65602 beta  1024 awk\n',
  );
});

test('omits the header line when all headers are empty or --no-headers is given', async () => {
  expect((await runTool(krgps, ['-o', 'pid=', '-p', '65601'])).out).toBe('65601\n');
  expect((await runTool(krgps, ['-o', 'pid', '--no-headers', '-p', '65601'])).out).toBe('65601\n');
});

test('requests the reasons why processes cannot migrate only when that column is shown', async () => {
  await runTool(krgps, ['-o', 'pid,comm']);
  await runTool(krgps, ['-e', '-o', 'pid,cantmove']);
  expect(requests.map((request) => request.withReasons)).toEqual([false, true]);
});

test('prints the header and exits 1 when no process matches', async () => {
  expect(await runTool(krgps, ['-o', 'pid,node', '-p', '7,8'])).toEqual({
    status: 1,
    out: 'PID NODE\n',
    err: '',
  });
  expect(requests[0]?.pids).toEqual([7, 8]);
});

test('reports unreachable nodes and still succeeds', async () => {
  unreachable = ['gamma'];
  const { status, err } = await runTool(krgps, []);
  expect(status).toBe(0);
  expect(err).toBe('krgps: node gamma did not answer; its processes are not listed\n');
});

test.each([
  [['-o', 'pid,foo'], refusalStderr('krgps', 'unknown-column', 'column "foo"', 'pid, ppid, node, home,')],
  [['-o', 'pid,'], refusalStderr('krgps', 'unknown-column', 'column ""', 'pid,')],
  [['--sort', 'foo'], refusalStderr('krgps', 'unknown-column', 'sort key "foo"', 'pid,')],
  [['-p', 'x'], refusalStderr('krgps', 'invalid-pid', '"x"')],
  [['-p', '0'], refusalStderr('krgps', 'invalid-pid', '"0"')],
  [['-z'], /^krgps: unknown option '-z'; see krgps --help/],
  [['aux'], /^krgps: too many arguments\. Expected 0 arguments but got 1/],
])('rejects %j with a one-line message and exit status 2', async (argv, message) => {
  const { status, out, err } = await runTool(krgps, argv);
  expect({ status, out }).toEqual({ status: 2, out: '' });
  expect(err).toMatch(message);
  expect(err.match(/\n/g)).toHaveLength(1);
});

test('prints the help and the version, and exits 0', async () => {
  const help = await runTool(krgps, ['--help']);
  expect(help.status).toBe(0);
  expect(help.out).toContain('Columns: pid, ppid, node, home, nmigs, cantmove');
  expect((await runTool(krgps, ['--version'])).out).toMatch(/^krgps \d+\.\d+\.\d+\n$/);
});
