// Tests `krgadm scheduler`, which shows and changes scheduler settings, and `krgadm why`, which explains why
// a process runs on its current node. Both run against a fake agent (krgd).
import { krgadm } from '../../../../cli/standalone/krgadm/krgadm';
import type { NodeScheduler, SchedulerReply, WhyReply } from '../../../../proto';
import { runTool } from '../standalone/captured-terminal';
import { startFakeAgent, type FakeAgent } from '../standalone/fake-agent';
import { refusalStderr } from '../../../helpers/refusal-matchers';

const tunables = (value: string): NonNullable<NodeScheduler['knobs']> => [
  { name: 'migration-attempts', value, defaultValue: '3', reason: 'nodes asked in a row' },
];
const node = (id: number, name: string, value = '3'): NodeScheduler => ({
  id,
  name,
  policy: 'balance',
  balance: true,
  speed: id,
  speedReason: 'set by hand',
  knobs: tunables(value),
});

let agent: FakeAgent;
let reply: SchedulerReply;
let whyReply: WhyReply;
let requests: unknown[] = [];

beforeAll(async () => {
  agent = await startFakeAgent({
    scheduler: (request) => {
      requests.push(request);
      return reply;
    },
    why: ({ pid }) => {
      requests.push(pid);
      return whyReply;
    },
  });
});
afterAll(() => agent.stop());
beforeEach(() => {
  requests = [];
  reply = { nodes: [node(1, 'alpha'), node(2, 'beta')] };
});

test('groups nodes with identical settings and shows the speed of each node', async () => {
  const { out, status } = await runTool(krgadm, ['scheduler']);
  expect(status).toBe(0);
  expect(out).toBe(
    [
      'alpha, beta:',
      'NAME               VALUE   DEFAULT REASON',
      'policy             balance balance automatic migration is on',
      'speed of alpha     1.00            set by hand',
      'speed of beta      2.00            set by hand',
      'migration-attempts 3       3       nodes asked in a row',
      '',
    ].join('\n'),
  );
  expect(requests).toEqual([{ node: '', settings: [] }]);
});

test('shows nodes with different settings separately, and reports an unreachable node', async () => {
  reply = { nodes: [node(1, 'alpha'), node(2, 'beta', '5')], unreachable: ['gamma'] };
  const { out, err, status } = await runTool(krgadm, ['scheduler', 'show', '--node', 'x']);
  expect(out).toMatch(/^alpha:\n[^]*\n\nbeta:\n[^]*migration-attempts +5 +3/);
  expect({ err, status }).toEqual({ err: 'krgadm: node gamma did not answer\n', status: 1 });
  expect(requests).toMatchObject([{ node: 'x' }]);
});

test('prints the settings as JSON with --json', async () => {
  const { out } = await runTool(krgadm, ['scheduler', 'show', '--json']);
  expect(JSON.parse(out)).toMatchObject({
    nodes: [{ name: 'alpha', knobs: { 'migration-attempts': { value: 3, default: 3 } } }, { speed: 2 }],
    unreachable: [],
  });
});

test('sends settings to the agent verbatim', async () => {
  expect(
    await runTool(krgadm, ['scheduler', 'set', 'policy=mosix', 'migration-attempts=2', '--node', '2']),
  ).toEqual({
    status: 0,
    out: '',
    err: '',
  });
  expect(requests).toEqual([
    {
      node: '2',
      settings: [
        { name: 'policy', value: 'mosix' },
        { name: 'migration-attempts', value: '2' },
      ],
    },
  ]);
});

test.each([
  [['scheduler', 'set'], "krgadm: missing required argument 'setting'; see krgadm scheduler set --help\n"],
  [
    ['scheduler', 'set', 'mosix'],
    expect.stringMatching(refusalStderr('krgadm', 'malformed-scheduler-setting', '"mosix"')) as string,
  ],
  [
    ['scheduler', 'show', 'policy=none'],
    "krgadm: too many arguments for 'show'. Expected 0 arguments but got 1: policy=none; see krgadm scheduler show --help\n",
  ],
  [['why', 'init'], expect.stringMatching(refusalStderr('krgadm', 'invalid-pid', '"init"')) as string],
])('rejects %j without calling the agent', async (argv, err) => {
  expect(await runTool(krgadm, argv)).toEqual({ status: 2, out: '', err });
  expect(requests).toEqual([]);
});

test('prints a refusal from the agent and exits with the matching status', async () => {
  reply = { refusal: { kind: 'bad-input', message: 'there is no policy "best"' } };
  expect(await runTool(krgadm, ['scheduler', 'set', 'policy=best'])).toEqual({
    status: 2,
    out: '',
    err: 'krgadm: there is no policy "best"\n',
  });
});

test('krgadm why prints one message per line, or the refusal', async () => {
  whyReply = { reasons: ['It is here', 'It stays'] };
  expect(await runTool(krgadm, ['why', '65601'])).toEqual({
    status: 0,
    out: 'It is here.\nIt stays.\n',
    err: '',
  });
  whyReply = { refusal: { kind: 'not-found', message: 'there is no process 65601' } };
  expect(await runTool(krgadm, ['why', '65601'])).toEqual({
    status: 1,
    out: '',
    err: 'krgadm: there is no process 65601\n',
  });
});
