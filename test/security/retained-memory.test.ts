// Tests the quota of the agent's memory for tasks, the size of a reply with many errors, and that the agent does not
// confuse two callers. Needs no lab.
import { once } from 'node:events';
import { connect as connectTcp, createServer, type AddressInfo, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import { replyOf } from '../../agent/api/processes/signals';
import { RpcServer } from '../../agent/cluster/rpc/rpc-server';
import { HomeLocks } from '../../agent/migration/sandbox/home-locks';
import { HomeTask } from '../../agent/migration/tasks/home-task';
import { HostedTask } from '../../agent/migration/tasks/hosted-task';
import { TaskHost } from '../../agent/migration/tasks/task-host';
import { TaskMemoryQuota } from '../../agent/migration/tasks/task-memory';
import {
  ChunkReader,
  ChunkWriter,
  type MessageHandler,
  type TaskMessage,
} from '../../agent/migration/tasks/task-messages';
import { encodeControl } from '../../agent/platform/wire/control';
import { packageDefinition } from '../../proto';
import { eventually } from '../helpers/eventually';

jest.setTimeout(120_000);

const service = packageDefinition['krg.Peer'] ?? {};
const LONG_TEXT = 'x'.repeat(128 << 10);
const EMPTY = Buffer.alloc(0);
const cleanups: (() => unknown)[] = [];

afterEach(() => {
  for (const cleanup of cleanups.splice(0)) cleanup();
  jest.restoreAllMocks();
});

const until = (isDone: () => boolean): Promise<boolean> =>
  eventually(() => Promise.resolve(isDone()), Boolean, 100_000);

async function listen(accept: (socket: Socket) => void, host = '127.0.0.1'): Promise<number> {
  const listener = createServer(accept).listen(0, host);
  cleanups.push(() => listener.close());
  await once(listener, 'listening');
  return (listener.address() as AddressInfo).port;
}

const times = <Item>(length: number, create: () => Item): Item[] => Array.from({ length }, create);

describe('the replies to a local user', () => {
  test('repeat a long error for only some of the targets', () => {
    const results =
      replyOf([...new Array<object>(1000).fill({ message: LONG_TEXT }), { errno: 0 }]).results ?? [];
    expect(results.filter(({ message }) => message === LONG_TEXT)).toHaveLength(8);
    expect(results.slice(-2)).toEqual([{ message: 'failed; see the earlier errors' }, { errno: 0 }]);
  });
});

test('refuses a second connection from the address and port of an open connection', async () => {
  const server = new RpcServer([{ service, handlers: {} }], [], { error: () => undefined } as never);
  cleanups.push(() => server.close());
  const accepted: Socket[] = [];
  const accept = (socket: Socket): void => {
    accepted.push(socket);
    server.accept(Object.assign(socket, { getPeerCertificate: () => ({}) }) as TLSSocket, 'node');
  };
  let localPort = 0;
  for (const host of ['127.0.0.1', '127.0.0.2']) {
    const port = await listen(accept, host);
    const socket = connectTcp({ host, port, localAddress: '127.0.0.3', localPort }).on(
      'error',
      () => undefined,
    );
    cleanups.push(() => socket.destroy());
    const count = accepted.length;
    await once(socket, 'connect');
    localPort = socket.localPort ?? 0;
    await until(() => accepted.length > count);
  }
  expect(accepted.map(({ destroyed }) => destroyed)).toEqual([false, true]);
});

test("decodes a file server's list of locks for all waiting callers together", async () => {
  const payload = encodeControl('HeldLocks', { locks: [] });
  const link = { expect: () => nextTurn({ payload }), send: () => undefined };
  const locks = new HomeLocks({} as never, { findServer: () => Promise.resolve({ link }) } as never);
  const lists = await Promise.all(times(128, () => locks.listInSandbox('sandbox', 2)));
  expect(new Set(lists).size).toBe(2);
});

test("lists a sandbox's locks only for the sandbox's node", async () => {
  const payload = encodeControl('HeldLocks', { failedWritebacks: [7] });
  const server = {
    id: 'sandbox',
    target: 3,
    link: { expect: () => nextTurn({ payload }), send: () => undefined },
  };
  const findServer = (isWanted: (candidate: object) => boolean): Promise<unknown> =>
    Promise.resolve([server].find(isWanted));
  const locks = new HomeLocks({} as never, { findServer } as never);
  expect(await locks.listInSandbox('sandbox', 3)).toMatchObject({ failedWritebacks: [7] });
  expect(await locks.listInSandbox('sandbox', 2)).toEqual({});
});

describe('the quota of tasks', () => {
  test('is not evaded by the other fields of output that waits for krgrun', async () => {
    let sendFromTask: MessageHandler = () => undefined;
    const receive = ({ kind }: TaskMessage): unknown =>
      sendFromTask({ kind: kind === 'prepare' ? 'ready' : 'began' });
    const localHost = {
      accept: (send: MessageHandler) => ((sendFromTask = send), { receive, close: () => undefined }),
    };
    const peers = { self: { id: 1 }, members: [], name: () => 'n1' };
    const queued: TaskMessage[] = [];
    const launch = {
      start: {},
      bundle: EMPTY,
      send: (sent: TaskMessage) => queued.push(sent),
      freeBytes: () => 1,
    };
    const task = new HomeTask({ peers, localHost } as never, launch as never);
    await task.start(1);
    for (const kind of ['log', 'progress'] as const)
      sendFromTask({ kind, data: EMPTY, value: 1, text: 'padding' });
    await nextTurn();
    task.close();
    expect(queued).toEqual([
      { kind: 'log', data: EMPTY },
      { kind: 'progress', value: 1 },
    ]);
  });

  test('is not evaded by canceling a launch whose runner never gets ready', async () => {
    const close = jest.fn();
    const accept = jest.fn(() => ({ receive: () => undefined, close }));
    const peers = { self: { id: 1 }, members: [], name: () => 'n1' };
    const launch = { start: {}, bundle: EMPTY, send: () => true, freeBytes: () => 1 };
    const task = new HomeTask({ peers, localHost: { accept } } as never, launch as never);
    const starting = task.start(1);
    task.close();
    expect(close).toHaveBeenCalled();
    expect([await starting, await task.start(1)].map((refusal) => refusal?.code)).toEqual([
      'task-start-aborted',
      'task-exited',
    ]);
    expect(accept).toHaveBeenCalledTimes(1);
  });

  test.each([
    ['waits for a checkpoint', 1000],
    ['waits for krgrun', 0],
  ])('is not evaded by output before the start that %s', async (_, checkpointMs) => {
    let sendFromTask: MessageHandler = () => undefined;
    const close = jest.fn();
    const localHost = {
      accept: (send: MessageHandler) => ((sendFromTask = send), { receive: () => undefined, close }),
    };
    const peers = { self: { id: 1 }, members: [], name: () => 'n1' };
    const texts: string[] = [];
    const writer = new ChunkWriter({ writable: true, write: ({ text = '' }) => (texts.push(text), false) });
    const task: HomeTask = new HomeTask(
      { peers, localHost } as never,
      {
        start: { checkpointMs },
        bundle: EMPTY,
        send: (message: TaskMessage) => writer.send(message),
        freeBytes: () => (2 << 20) - task.bufferedBytes - writer.unsentBytes(),
      } as never,
    );
    cleanups.push(() => task.close());
    void task.start(1);
    times(3, () => sendFromTask({ kind: 'output', data: Buffer.alloc(1 << 20) }));
    await nextTurn();
    expect(texts.at(-1)).toContain('agent memory');
    expect(close).toHaveBeenCalled();
  });

  test('is not evaded by padding around the data of a chunk', () => {
    const receive = jest.fn<void, [TaskMessage]>();
    const data = Buffer.alloc(2 << 20).subarray(0, 1);
    new ChunkReader(receive, () => 1).push({ kind: 'log', data, start: null } as never);
    expect(receive.mock.calls[0]?.[0].data?.buffer.byteLength).toBeLessThan(1 << 20);
  });

  test('counts each command that waits for a runner', () => {
    const quota = new TaskMemoryQuota();
    const host = new TaskHost({ admit: () => undefined, recordArrival: () => undefined }, quota);
    const endpoint = host.accept(() => true);
    cleanups.push(() => endpoint.close());
    endpoint.receive({ kind: 'prepare', start: { uid: 7, environment: {} } as never });
    const before = quota.freeBytesFor(7);
    times(2000, () => endpoint.receive({ kind: 'resume' }));
    expect(before - quota.freeBytesFor(7)).toBeGreaterThan(1 << 20);
  });

  test('starts one runner per turn of the event loop, although many tasks have waited for one check', async () => {
    let turn = 0;
    const turns: number[] = [];
    const check = Promise.resolve({ ok: true, value: { uid: 7 } });
    const checkAdmission = (): object => (
      turns.push(turn),
      { kind: 'failed', message: 'no runner is needed' }
    );
    const environment = { authorizeUser: () => check, checkAdmission };
    times(5, () =>
      new HostedTask({} as never, () => true, environment as never).receive({
        kind: 'prepare',
        start: { uid: 7 } as never,
      }),
    );
    for (; turns.length < 5; turn++) await nextTurn();
    expect(new Set(turns).size).toBe(5);
  });

  test('limits the chunks that arrive before a message has named the user', () => {
    const { chunks } = new HostedTask({} as never, () => true, {} as never);
    const push = (): void => chunks.push({ more: true, data: Buffer.alloc(1 << 19) } as never);
    times(2, push);
    expect(push).toThrow('agent memory');
    expect(chunks.bufferedBytes).toBe(0);
  });
});
