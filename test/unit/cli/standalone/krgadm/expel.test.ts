// Tests the output and exit status of `krgadm nodes expel`, which drains a node by migrating its processes
// away. A fake agent (krgd) sends canned progress events.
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

test('reports the target of each process and that the node is drained', async () => {
  events = [{ nodeName: 'alpha' }, { treeCount: 1 }, MIGRATED];
  expect(await runTool(krgadm, ['nodes', 'expel'])).toEqual({
    status: 0,
    out: '1/1 65602 (awk) migrated to beta\nalpha drained: 1 process migrated\n',
    err: '',
  });
  expect(lastRequest).toMatchObject({ node: '', all: false });
});

test('reports why a non-migratable process stays, and still succeeds', async () => {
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

test('fails when a migratable process stays on the node', async () => {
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

test('replaces control characters in process names, node names and reasons', async () => {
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

test('prints a refusal from the agent verbatim', async () => {
  events = [{ refusal: { kind: 'busy', message: 'alpha is being emptied already' } }];
  expect(await runTool(krgadm, ['nodes', 'expel'])).toEqual({
    status: 1,
    out: '',
    err: 'krgadm: alpha is being emptied already\n',
  });
});

test('forwards SIGINT to the agent and waits for the migrations in progress', async () => {
  events = [{ nodeName: 'alpha' }, { treeCount: 2 }, MIGRATED];
  waitsForStop = true;
  afterEvents = () => process.emit('SIGINT');
  expect(await runTool(krgadm, ['nodes', 'expel'])).toEqual({
    status: 1,
    out: 'interrupted; waiting for migrations in progress\n1/2 65602 (awk) migrated to beta\nalpha: interrupted, 1 process migrated\n',
    err: '',
  });
});

test.each(['soon', '0', '500ms', '2h'])('rejects the deadline %s', async (deadline) => {
  expect(await runTool(krgadm, ['nodes', 'drain', '--deadline', deadline])).toMatchObject({
    status: 2,
    err: expect.stringContaining('[invalid-drain-deadline]') as string,
  });
});
