// Tests krgcapset against a fake agent (krgd). The command shows and changes a process's four sets of
// Kerrighed-style capabilities, such as CAN_MIGRATE. These capabilities are unrelated to Linux capabilities.
import { krgcapset } from '../../../../cli/in-agent/krgcapset';
import type { CapabilityReply, CapabilityRequest__Output } from '../../../../proto';
import { defaultSets } from '../../../../proto/capabilities';
import { captureTerminal, runTool } from '../standalone/captured-terminal';
import { startFakeAgent, type FakeAgent } from '../standalone/fake-agent';

let agent: FakeAgent;
let requests: CapabilityRequest__Output[] = [];
let reply: CapabilityReply = {};

beforeAll(async () => {
  agent = await startFakeAgent({
    capabilities: (request) => {
      requests.push(request);
      return reply;
    },
  });
});
afterAll(() => agent.stop());
beforeEach(() => {
  requests = [];
  reply = { sets: defaultSets() };
});

const requestedChanges = (): unknown =>
  requests.filter(({ changes }) => changes.length > 0).map(({ changes }) => changes);

test.each([[['--show']], [[]]])(
  '%j shows the sets of the parent process in Kerrighed format',
  async (argv) => {
    expect(await runTool(krgcapset, argv)).toEqual({
      status: 0,
      err: '',
      out: [
        'Permitted Capabilities: 011067',
        '\tCHANGE_KERRIGHED_CAP, CAN_MIGRATE, DISTANT_FORK, CHECKPOINTABLE',
        '\tUSE_REMOTE_MEMORY, SEE_LOCAL_PROC_STAT, SURVIVE',
        'Effective Capabilities: 01',
        '\tCHANGE_KERRIGHED_CAP',
        'Inheritable Permitted Capabilities: 011067',
        '\tCHANGE_KERRIGHED_CAP, CAN_MIGRATE, DISTANT_FORK, CHECKPOINTABLE',
        '\tUSE_REMOTE_MEMORY, SEE_LOCAL_PROC_STAT, SURVIVE',
        'Inheritable Effective Capabilities: 01',
        '\tCHANGE_KERRIGHED_CAP',
        '',
      ].join('\n'),
    });
    expect(requests).toEqual([{ pid: process.ppid, changes: [], deputy: false, record: '', actor: null }]);
  },
);

test('changes several sets in one request and prints nothing', async () => {
  const argv = ['-k', '65601', '-d', '+CAN_MIGRATE', '-i', '-DISTANT_FORK', '-e', '03'];
  expect(await runTool(krgcapset, argv)).toEqual({ status: 0, out: '', err: '' });
  expect(requests.at(-1)).toEqual({
    pid: 65601,
    deputy: false,

    record: '',
    actor: null,
    changes: [
      { set: 'inheritable_effective', spec: '+CAN_MIGRATE' },
      { set: 'inheritable_permitted', spec: '-DISTANT_FORK' },
      { set: 'effective', spec: '03' },
    ],
  });
});

test('reports unknown capabilities, applies the known capabilities and exits 1', async () => {
  expect(await runTool(krgcapset, ['-d', '+FOO,CAN_MIGRATE', '-i', '-toString'])).toEqual({
    status: 1,
    out: '',
    err: ['FOO', 'toString']
      .map((name) =>
        [
          `Unrecognized capability: ${name}`,
          'Authorized capability names are:',
          '\tCHANGE_KERRIGHED_CAP, CAN_MIGRATE, DISTANT_FORK, CHECKPOINTABLE',
          '\tUSE_REMOTE_MEMORY, SEE_LOCAL_PROC_STAT, SURVIVE',
          '',
        ].join('\n'),
      )
      .join(''),
  });
  expect(requestedChanges()).toEqual([[{ set: 'inheritable_effective', spec: '+CAN_MIGRATE' }]]);
});

test('names the upgrade step for ALLOW_UNTRUSTED', async () => {
  expect(await runTool(krgcapset, ['-i', '-ALLOW_UNTRUSTED'])).toMatchObject({
    status: 1,
    err: expect.stringMatching(/ALLOW_UNTRUSTED was removed.*krgadm deny/s) as string,
  });
});

test('leaves a set unchanged when all the given capabilities are unknown', async () => {
  expect((await runTool(krgcapset, ['-f', '-e', 'FOO'])).status).toBe(1);
  expect(requests).toEqual([]);
});

test('grants a capability that has no effect in krg, and prints a warning', async () => {
  expect(await runTool(krgcapset, ['-d', '+USE_REMOTE_MEMORY,CAN_MIGRATE,DEBUG'])).toEqual({
    status: 0,
    out: '',
    err:
      'krgcapset: USE_REMOTE_MEMORY is accepted for compatibility, but has no effect: krg does not swap to other nodes; with CAN_MIGRATE, a process migrates when memory is low\n' +
      'krgcapset: DEBUG is accepted for compatibility, but has no effect: krg has no debug mode for processes\n',
  });
  expect(requestedChanges()).toEqual([
    [{ set: 'inheritable_effective', spec: '+USE_REMOTE_MEMORY,CAN_MIGRATE,DEBUG' }],
  ]);
  expect((await runTool(krgcapset, ['-d', '-USE_REMOTE_MEMORY'])).err).toBe('');
  expect((await runTool(krgcapset, ['-e', '+CHECKPOINTABLE'])).err).toMatch(
    /^krgcapset: CHECKPOINTABLE is accepted for compatibility, but has no effect: checkpoint checks only the permitted set, [^\n]*\n$/,
  );
});

test('prints the reason when the agent refuses', async () => {
  reply = { refusal: { kind: 'not-permitted', message: 'process 65601 is not yours' } };
  expect(await runTool(krgcapset, ['-k', '65601', '-d', '2'])).toEqual({
    status: 1,
    out: '',
    err: 'krgcapset: process 65601 is not yours\n',
  });
});

const question = 'Are you sure you want to loose the capability to change your capabilities (y/N)\n';

test.each([
  ['y', 1, 0, ''],
  ['N', 0, 0, ''],
  ['', 0, 0, ''],
  [
    undefined,
    0,
    1,
    'krgcapset: no confirmation on standard input, so nothing was changed; use --force in scripts\n',
  ],
])(
  'asks for confirmation before dropping CHANGE_KERRIGHED_CAP; answer %p',
  async (answer, changes, status, err) => {
    const terminal = captureTerminal('krgcapset');
    const argv = ['-e', '-CHANGE_KERRIGHED_CAP'];
    expect(await krgcapset(argv, terminal, () => Promise.resolve(answer))).toBe(status);
    expect(terminal.out()).toBe(question);
    expect(terminal.err()).toBe(err);
    expect(requestedChanges()).toHaveLength(changes);
  },
);

test('does not ask for confirmation with -f, or when CHANGE_KERRIGHED_CAP is kept', async () => {
  const terminal = captureTerminal('krgcapset');
  const refuseToAnswer = (): never => {
    throw new Error('asked');
  };
  expect(await krgcapset(['-f', '-e', '0'], terminal, refuseToAnswer)).toBe(0);
  expect(await krgcapset(['-e', '+CAN_MIGRATE'], terminal, refuseToAnswer)).toBe(0);
  expect(terminal.out()).toBe('');
});

test('prints usage with -h, and the version with -v', async () => {
  const { status, out } = await runTool(krgcapset, ['-h']);
  expect(status).toBe(0);
  expect(out).toMatch(/^Usage: krgcapset \[-h\|--help\] \[-v\|--version\]\n/);
  expect((await runTool(krgcapset, ['-v'])).out).toMatch(/^krgcapset \d/);
});
