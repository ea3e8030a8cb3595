// What the tools say when the agent is absent, silent or refuses.
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import * as grpc from '@grpc/grpc-js';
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

test('says which socket was tried when no agent is there', async () => {
  const agent = connect('/nonexistent/krgd.sock');
  expect(await agent.nodes()).toEqual({
    ok: false,
    error: refusalLike('agent-not-running', '/nonexistent/krgd.sock'),
  });
  agent.close();
});

test('a socket nobody listens on any more is an agent that is not running', async () => {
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

test('tells an agent that went away in the middle from one that was never there', async () => {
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

test('gives up on an agent that does not answer', async () => {
  const deadlines = { listMs: 200, migrateMs: 5_000, otherMs: 5_000 };
  const reply = await callFakeAgent(
    { listProcesses: () => 'silence' },
    (agent) => agent.listProcesses({}),
    deadlines,
  );
  expect(reply).toMatchObject({ ok: false, error: { kind: 'unreachable' } });
  expect(reply).toEqual({ ok: false, error: refusalLike('agent-timeout', '0.2 s') });
});

test('waits for what takes long with much memory as long as for a move', async () => {
  const deadlines = { listMs: 20_000, migrateMs: 200, otherMs: 20_000 };
  const reply = await callFakeAgent({ restart: () => 'silence' }, (agent) => agent.restart({}), deadlines);
  expect(reply).toEqual({ ok: false, error: refusalLike('agent-timeout', '0.2 s') });
});

test('turns a refusal inside a reply into a refusal', async () => {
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

test('an empty refusal is none', async () => {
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
])('explains status %d', async (code, details, error) => {
  const reply = await callFakeAgent({ balance: () => ({ code, details }) }, (agent) => agent.balance(true));
  expect(reply).toEqual({ ok: false, error });
});
