// Tests how the gRPC client of the command-line tools reports an agent (krgd) that is not running, times out
// or refuses a request.
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import * as grpc from '@grpc/grpc-js';
import { LIST_TIMEOUT_MS } from '../../../../agent/api/processes/cluster-requests';
import { connect } from '../../../../cli/standalone/client';
import type { Deadlines } from '../../../../cli/in-agent/agent-client';
import { startFakeAgent, type AgentStubs, type FakeAgent } from './fake-agent';
import { refusalLike } from '../../../helpers/refusal-matchers';

async function callFakeAgent<T>(
  stubs: AgentStubs,
  call: (agent: ReturnType<typeof connect>) => Promise<T>,
  deadlines?: Deadlines,
): Promise<T> {
  const fake = await startFakeAgent(stubs);
  const agent = connect(fake.socketPath, deadlines);
  try {
    return await call(agent);
  } finally {
    agent.close();
    fake.stop();
  }
}

test('reports the socket path when no agent is running', async () => {
  const agent = connect('/nonexistent/krgd.sock');
  expect(await agent.nodes()).toEqual({
    ok: false,
    error: refusalLike('agent-not-running', '/nonexistent/krgd.sock'),
  });
  agent.close();
});

test('reports that the agent is not running after the listening socket has closed', async () => {
  const directory = mkdtempSync(path.join(tmpdir(), 'krg-stale-'));
  const socketPath = path.join(directory, 'krgd.sock');
  const server = createServer().listen(socketPath);
  await new Promise((resolve) => server.once('listening', resolve));
  await new Promise((resolve) => server.close(resolve));
  const agent = connect(socketPath);
  const reply = await agent.nodes();
  expect(reply).toEqual({ ok: false, error: refusalLike('agent-not-running', socketPath) });
  agent.close();
  rmSync(directory, { recursive: true, force: true });
});

test('distinguishes a connection lost during a call from an agent that is not running', async () => {
  const fake: FakeAgent = await startFakeAgent({
    migrate: () => {
      fake.stop();
      return 'silence';
    },
  });
  const agent = connect(fake.socketPath);
  const reply = await agent.migrate({ pid: 1 });
  expect(reply).toEqual({ ok: false, error: refusalLike('agent-disconnected', fake.socketPath) });
  agent.close();
});

test('times out when the agent does not reply', async () => {
  const deadlines = { listMs: 200, migrateMs: 5_000, otherMs: 5_000 };
  const reply = await callFakeAgent(
    { listProcesses: () => 'silence' },
    (agent) => agent.listProcesses({}),
    deadlines,
  );
  expect(reply).toMatchObject({ ok: false, error: { kind: 'unreachable' } });
  expect(reply).toEqual({ ok: false, error: refusalLike('agent-timeout', '0.2 s') });
});

test('waits for a process list that is queued behind another list while a node is silent', async () => {
  const list = { processes: [], unreachable: ['n3'] };
  const stubs = { listProcesses: async () => await delay(2 * LIST_TIMEOUT_MS, list) };
  expect(await callFakeAgent(stubs, (agent) => agent.listProcesses({}))).toEqual({ ok: true, value: list });
});

test('applies the migration timeout to a restart, which is also slow for large processes', async () => {
  const deadlines = { listMs: 20_000, migrateMs: 200, otherMs: 20_000 };
  const reply = await callFakeAgent({ restart: () => 'silence' }, (agent) => agent.restart({}), deadlines);
  expect(reply).toEqual({ ok: false, error: refusalLike('agent-timeout', '0.2 s') });
});

test.each<[keyof AgentStubs, (agent: ReturnType<typeof connect>) => Promise<unknown>]>([
  ['balance', (agent) => agent.balance(true)],
  ['scheduler', (agent) => agent.scheduler({})],
  ['createToken', (agent) => agent.createToken({})],
  ['revokeToken', (agent) => agent.revokeToken('id')],
  ['joinRequests', (agent) => agent.pendingJoins({})],
  ['remove', (agent) => agent.remove(2)],
  ['authority', (agent) => agent.authority({ action: 'move' })],
  ['address', (agent) => agent.address({ action: 'set' })],
])('gives %s, which waits for the disk, more time than a query', async (method, call) => {
  const deadlines = { listMs: 1, migrateMs: 1, otherMs: 1, controlMs: 1, changeMs: 20_000 };
  const stubs = { [method]: async () => await delay(50, {}) };
  expect(await callFakeAgent(stubs, call, deadlines)).toMatchObject({ ok: true });
});

test.each(['authority', 'address'] as const)(
  'gives the %s query of `krgadm doctor` less time than a change',
  async (method) => {
    const deadlines = { listMs: 200, migrateMs: 200, otherMs: 200, changeMs: 900 };
    const reply = await callFakeAgent<unknown>(
      { [method]: () => 'silence' },
      (agent) => agent[method]({}),
      deadlines,
    );
    expect(reply).toEqual({ ok: false, error: refusalLike('agent-timeout', '0.2 s') });
  },
);

test('returns a refusal in a reply as an error, and maps an unknown kind to "failed"', async () => {
  const refusal = { kind: 'cannot-move', message: 'it has a socket to the X server' };
  expect(await callFakeAgent({ migrate: () => ({ refusal }) }, (agent) => agent.migrate({ pid: 1 }))).toEqual(
    {
      ok: false,
      error: refusal,
    },
  );
  const foreign = { kind: 'from-the-future', message: 'no' };
  expect(
    await callFakeAgent({ migrate: () => ({ refusal: foreign }) }, (agent) => agent.migrate({ pid: 1 })),
  ).toEqual({
    ok: false,
    error: { kind: 'failed', message: 'no' },
  });
});

test('treats an empty refusal as success', async () => {
  const reply = await callFakeAgent({ migrate: () => ({ refusal: {}, node: 2 }) }, (agent) =>
    agent.migrate({ pid: 1 }),
  );
  expect(reply).toMatchObject({ ok: true, value: { node: 2 } });
});

test.each([
  [grpc.status.PERMISSION_DENIED, 'only root may', refusalLike('agent-call-denied', 'only root may')],
  [grpc.status.INVALID_ARGUMENT, 'no such thing', refusalLike('agent-rejected-request', 'no such thing')],
  [grpc.status.INTERNAL, 'broken', refusalLike('agent-call-failed', 'broken')],
  [grpc.status.UNIMPLEMENTED, '', refusalLike('agent-call-unsupported')],
])('converts gRPC status %d to an error', async (code, details, error) => {
  const reply = await callFakeAgent({ balance: () => ({ code, details }) }, (agent) => agent.balance(true));
  expect(reply).toEqual({ ok: false, error });
});
