// krgadm nodes expel: what it prints and how it ends, against an agent with canned events.
import type { ExpelEvent, ExpelRequest__Output } from '../../../../proto';
import { krgadm } from '../../../../cli/krgadm/krgadm';
import { runTool } from '../captured-terminal';
import { startFakeAgent, type FakeAgent } from '../fake-agent';

let agent: FakeAgent;
let events: ExpelEvent[] = [];
let asked: ExpelRequest__Output | undefined;
let whenTold: () => void = () => undefined;
let waitsForStop = false;

beforeAll(async () => {
  agent = await startFakeAgent({
    expel: (request, stream) => {
      asked = request;
      for (const event of events) stream.write(event);
      if (waitsForStop) stream.on('end', () => stream.end());
      else stream.end();
      whenTold();
    },
  });
});
afterAll(() => agent.stop());
beforeEach(() => {
  events = [];
  waitsForStop = false;
  whenTold = () => undefined;
});

const LEFT = { pid: 65602, comm: 'awk', target: 'beta' };

test('says what went where and that the node is empty', async () => {
  events = [{ nodeName: 'alpha' }, { units: 1 }, LEFT];
  expect(await runTool(krgadm, ['nodes', 'expel'])).toEqual({
    status: 0,
    out: '1/1 65602 (awk) runs on beta\nalpha is empty: 1 process left\n',
    err: '',
  });
  expect(asked).toMatchObject({ node: '', all: false });
});

test('what cannot move stays with its reason, which is no failure', async () => {
  events = [
    { nodeName: 'alpha' },
    { units: 1 },
    { pid: 65603, comm: 'ssh', reason: 'it has a TCP connection', movable: false },
  ];
  expect(await runTool(krgadm, ['nodes', 'expel', 'alpha', '--all'])).toEqual({
    status: 0,
    out: '65603 (ssh) stays: it has a TCP connection\nalpha: 0 processes left, 1 that cannot move stays\n',
    err: '',
  });
  expect(asked).toMatchObject({ node: 'alpha', all: true });
});

test('what could move and stays makes it fail', async () => {
  events = [
    { nodeName: 'alpha' },
    { units: 2 },
    LEFT,
    { pid: 65603, comm: 'awk', reason: 'no other node takes processes now', movable: true },
  ];
  expect(await runTool(krgadm, ['nodes', 'expel'])).toMatchObject({
    status: 1,
    out: expect.stringContaining('alpha is not empty: 1 process left, 1 that could move stays\n') as string,
  });
});

test('what a program or another node calls itself draws nothing on the terminal', async () => {
  const drawn = '\u001b[2J';
  events = [
    { nodeName: `alpha${drawn}` },
    { units: 2 },
    { pid: 65602, comm: drawn, target: drawn },
    { pid: 65603, comm: drawn, reason: drawn },
  ];
  expect(await runTool(krgadm, ['nodes', 'expel'])).toEqual({
    status: 0,
    out: '1/2 65602 (?[2J) runs on ?[2J\n65603 (?[2J) stays: ?[2J\nalpha?[2J: 1 process left, 1 that cannot move stays\n',
    err: '',
  });
});

test('a refusal is said as it stands', async () => {
  events = [{ refusal: { kind: 'busy', sentence: 'alpha is being emptied already' } }];
  expect(await runTool(krgadm, ['nodes', 'expel'])).toEqual({
    status: 1,
    out: '',
    err: 'krgadm: alpha is being emptied already\n',
  });
});

test('an interrupt is passed on, and the end of what is under way awaited', async () => {
  events = [{ nodeName: 'alpha' }, { units: 2 }, LEFT];
  waitsForStop = true;
  whenTold = () => process.emit('SIGINT');
  expect(await runTool(krgadm, ['nodes', 'expel'])).toEqual({
    status: 1,
    out: 'no further moves begin; waiting for those under way\n1/2 65602 (awk) runs on beta\nalpha: interrupted, 1 process left\n',
    err: '',
  });
});
