// Tests the `migrate` command against a fake agent (krgd): the request that the command sends, the output of
// -v and --trace, and errors.
import { migrate } from '../../../../cli/in-agent/migrate';
import type { MigrateReply, MigrateRequest__Output } from '../../../../proto';
import { runTool } from '../standalone/captured-terminal';
import { startFakeAgent, type FakeAgent } from '../standalone/fake-agent';
import { sampleNode } from '../standalone/samples';
import { refusalStderr } from '../../../helpers/refusal-matchers';

let agent: FakeAgent;
let requests: MigrateRequest__Output[] = [];
let reply: MigrateReply = {};

beforeAll(async () => {
  agent = await startFakeAgent({
    migrate: (request) => {
      requests.push(request);
      return reply;
    },
    nodes: () => ({ nodes: [sampleNode({ id: 2, name: 'beta' })] }),
  });
});
afterAll(() => agent.stop());
beforeEach(() => {
  requests = [];
  reply = { node: 2, downtimeMs: 41.26, totalMs: 180 };
});

test('migrates a process and prints nothing', async () => {
  expect(await runTool(migrate, ['65601', 'beta'])).toEqual({ status: 0, out: '', err: '' });
  expect(requests).toMatchObject([
    {
      pid: 65601,
      target: 'beta',
      reason: `requested by ${process.pid} (migrate)`,
      automatic: false,
      mode: 'auto',
    },
  ]);
});

test('prints the target node, the downtime and the total time with -v', async () => {
  expect((await runTool(migrate, ['-v', '65601', 'balance'])).out).toBe(
    '65601 runs on beta, frozen for 41.3 ms of 180.0 ms\n',
  );
});

test('--trace shows the duration of each step and counts overlapping time once', async () => {
  reply = {
    node: 2,
    downtimeMs: 60,
    totalMs: 100,
    steps: [
      { name: 'describe', node: 1, ms: 20, overlapMs: 0 },
      { name: 'dump', node: 1, ms: 40.04, overlapMs: 0 },
      { name: 'go', node: 2, ms: 10, overlapMs: 0 },
      { name: 'deputies', node: 1, ms: 15, overlapMs: 10 },
    ],
  };
  expect((await runTool(migrate, ['--trace', '65601', '2'])).out).toBe(
    [
      'STEP     NODE    MS  SHARE',
      'describe 1     20.0  20.0%',
      'dump     1     40.0  40.0%',
      'go       beta  10.0  10.0%',
      'deputies 1     15.0   5.0%',
      'between  -     25.0  25.0%',
      'total    -    100.0 100.0%',
      '65601 runs on beta, frozen for 60.0 ms of 100.0 ms',
      '',
    ].join('\n'),
  );
});

test('-v reports a process that already runs on the target, and no downtime', async () => {
  reply = { node: 2, downtimeMs: 0, totalMs: 0 };
  expect((await runTool(migrate, ['-v', '65601', '2'])).out).toBe(
    '65601 already runs on beta; nothing was migrated\n',
  );
});

test('--trace shows an empty table when no migration took place', async () => {
  reply = { node: 2, downtimeMs: 0, totalMs: 0 };
  expect((await runTool(migrate, ['--trace', '65601', '2'])).out).toContain('total   -    0.0     -\n');
});

test.each(['auto', 'copy', 'postcopy', 'precopy'])('passes --mode %s to the agent', async (mode) => {
  await runTool(migrate, ['--mode', mode, '65601', '2']);
  expect(requests).toMatchObject([{ mode }]);
});

test('--trace shows the memory transfer mode and why the mode was chosen', async () => {
  reply = {
    node: 2,
    downtimeMs: 60,
    totalMs: 100,
    mode: 'postcopy',
    modeReason: '1.0 GiB would be frozen for 2.0 s\u001b',
  };
  expect((await runTool(migrate, ['--trace', '65601', '2'])).out).toContain(
    '100.0 100.0%\npostcopy: 1.0 GiB would be frozen for 2.0 s?\n65601 runs on beta',
  );
});

test('prints the reason for a refusal and exits 1', async () => {
  reply = {
    refusal: {
      kind: 'cannot-move',
      message: 'process 65601 shares memory with process 65600, which does not move',
    },
  };
  expect(await runTool(migrate, ['65601', '2'])).toEqual({
    status: 1,
    out: '',
    err: 'migrate: process 65601 shares memory with process 65600, which does not move\n',
  });
});

test('exits 2 when the agent rejects the input as invalid', async () => {
  reply = { refusal: { kind: 'bad-input', message: '99 is not a node id; ids are 1 to 63' } };
  expect(await runTool(migrate, ['65601', '99'])).toMatchObject({
    status: 2,
    err: 'migrate: 99 is not a node id; ids are 1 to 63\n',
  });
});

test.each([
  [['x', '2'], expect.stringMatching(refusalStderr('migrate', 'invalid-pid', '"x"')) as string],
  [
    ['4294967296', '2'],
    expect.stringMatching(refusalStderr('migrate', 'invalid-pid', '"4294967296"')) as string,
  ],
  [['65601', ''], 'migrate: no target specified; use a node such as 2, "home" or "balance"\n'],
  [
    ['--mode', 'live', '65601', '2'],
    expect.stringMatching(refusalStderr('migrate', 'invalid-migration-mode', '"live"')) as string,
  ],
  [['65601'], "migrate: missing required argument 'target'; see migrate --help\n"],
  [[], "migrate: missing required argument 'pid'; see migrate --help\n"],
])('rejects %j without calling the agent', async (argv, err) => {
  expect(await runTool(migrate, argv)).toEqual({ status: 2, out: '', err });
  expect(requests).toEqual([]);
});
