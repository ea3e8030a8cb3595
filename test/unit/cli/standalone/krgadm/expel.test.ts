// krgadm nodes expel: what it prints and how it ends, against an agent with canned events.
import type { DrainEvent, DrainRequest__Output } from '../../../../../proto';
import { krgadm } from '../../../../../cli/standalone/krgadm/krgadm';
import { runTool } from '../captured-terminal';
import { startFakeAgent, type FakeAgent } from '../fake-agent';

let agent: FakeAgent;
let events: DrainEvent[] = [];
let lastRequest: DrainRequest__Output | undefined;
let afterEvents: () => void = () => undefined;
let waitsForStop = false;

beforeAll(async () => {
  agent = await startFakeAgent({
    expel: (request, stream) => {
      lastRequest = request;
      for (const event of events) stream.write(event);
      if (waitsForStop) stream.on('end', () => stream.end());
      else stream.end();
      afterEvents();
    },
  });
});
afterAll(() => agent.stop());
beforeEach(() => {
  events = [];
  waitsForStop = false;
  afterEvents = () => undefined;
});

const MIGRATED = { pid: 65602, comm: 'awk', target: 'beta' };

test('says what went where and that the node is empty', async () => {
  events = [{ nodeName: 'alpha' }, { treeCount: 1 }, MIGRATED];
  expect(await runTool(krgadm, ['nodes', 'expel'])).toEqual({
    status: 0,
    out: '1/1 65602 (awk) migrated to beta\nalpha drained: 1 process migrated\n',
    err: '',
  });
  expect(lastRequest).toMatchObject({ node: '', all: false });
});

test('what cannot move stays with its reason, which is no failure', async () => {
  events = [
    { nodeName: 'alpha' },
    { treeCount: 1 },
    { pid: 65603, comm: 'ssh', reason: 'it has a TCP connection', migratable: false },
  ];
  expect(await runTool(krgadm, ['nodes', 'expel', 'alpha', '--all'])).toEqual({
    status: 0,
    out: '65603 (ssh) not migrated: it has a TCP connection\nalpha: 0 processes migrated, 1 not migratable\n',
    err: '',
  });
  expect(lastRequest).toMatchObject({ node: 'alpha', all: true });
});

test('what could move and stays makes it fail', async () => {
  events = [
    { nodeName: 'alpha' },
    { treeCount: 2 },
    MIGRATED,
    { pid: 65603, comm: 'awk', reason: 'no other node takes processes now', migratable: true },
  ];
  expect(await runTool(krgadm, ['nodes', 'expel'])).toMatchObject({
    status: 1,
    out: expect.stringContaining('alpha not drained: 1 process migrated, 1 remaining\n') as string,
  });
});

test('what a program or another node calls itself draws nothing on the terminal', async () => {
  const escapeSequence = '\u001b[2J';
  events = [
    { nodeName: `alpha${escapeSequence}` },
    { treeCount: 2 },
    { pid: 65602, comm: escapeSequence, target: escapeSequence },
    { pid: 65603, comm: escapeSequence, reason: escapeSequence },
  ];
  expect(await runTool(krgadm, ['nodes', 'expel'])).toEqual({
    status: 0,
    out: '1/2 65602 (?[2J) migrated to ?[2J\n65603 (?[2J) not migrated: ?[2J\nalpha?[2J: 1 process migrated, 1 not migratable\n',
    err: '',
  });
});

test('a refusal is said as it stands', async () => {
  events = [{ refusal: { kind: 'busy', message: 'alpha is being emptied already' } }];
  expect(await runTool(krgadm, ['nodes', 'expel'])).toEqual({
    status: 1,
    out: '',
    err: 'krgadm: alpha is being emptied already\n',
  });
});

test('an interrupt is passed on, and the end of what is under way awaited', async () => {
  events = [{ nodeName: 'alpha' }, { treeCount: 2 }, MIGRATED];
  waitsForStop = true;
  afterEvents = () => process.emit('SIGINT');
  expect(await runTool(krgadm, ['nodes', 'expel'])).toEqual({
    status: 1,
    out: 'interrupted; waiting for migrations in progress\n1/2 65602 (awk) migrated to beta\nalpha: interrupted, 1 process migrated\n',
    err: '',
  });
});
