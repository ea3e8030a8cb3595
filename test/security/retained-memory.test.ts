// Tests that a caller pays for the memory that its calls keep in the agent: decoded requests, unread replies, open
// streams, and the queues of gossip, watches, lock listings and tasks. The attacker is a raw HTTP/2 client.
import { EventEmitter, once } from 'node:events';
import { connect, constants, type ClientHttp2Session, type ClientHttp2Stream } from 'node:http2';
import { connect as connectTcp, createServer, type AddressInfo, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import {
  ServerCredentials,
  ServerInterceptingCall,
  status,
  type ServerInterceptor,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import { replyOf } from '../../agent/api/processes/signals';
import { LocalService } from '../../agent/api/services/local-service';
import {
  limitRunningHandlers,
  MAX_CANCELED_POLLS,
  MAX_RUNNING_HANDLERS,
} from '../../agent/api/services/running-handlers';
import { ClusterWatch } from '../../agent/api/watch/cluster-watch';
import { streamSender, type WatchStream } from '../../agent/api/watch/subscribers';
import { RowDeltaDecoder } from '../../agent/api/procfs/row-deltas';
import { decodeRow, encodeRow } from '../../agent/api/procfs/row-format';
import { filterUntrustedRows } from '../../agent/api/procfs/untrusted-rows';
import { GossipStream } from '../../agent/cluster/gossip/stream';
import { encodeSwimMessage } from '../../agent/cluster/gossip/swim-messages';
import { enqueueFairly } from '../../agent/cluster/rpc/fair-queue';
import { createGatedServer, decodeMessage } from '../../agent/cluster/rpc/gate';
import { guardHandlers, unary } from '../../agent/cluster/rpc/handlers';
import { budgetOf, type Sender } from '../../agent/cluster/rpc/peer-budget';
import { RequestBudget } from '../../agent/cluster/rpc/request-budget';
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
import { packageDefinition, type GossipMessage } from '../../proto';
import { printable } from '../../proto/printable';
import { uncheckedCaller } from '../../agent/platform/native/peer-credentials';
import { eventually } from '../helpers/eventually';
import { callUnary, methodsOf } from '../helpers/peer-server';

jest.setTimeout(120_000);

const service = packageDefinition['krg.Peer'] ?? {};
const LONG_TEXT = 'x'.repeat(128 << 10);
const EMPTY = Buffer.alloc(0);
/** Charged at a little under 6 MiB, so a sender's 32 MiB hold five such requests. */
const LARGE_REQUEST = methodsOf('Peer')['FinishTransfer']?.requestSerialize({
  manifest: { description: { processes: [{ args: new Array<string>(15).fill(LONG_TEXT) }] } },
}) as Buffer;

const cleanups: (() => unknown)[] = [];
let lastId = 20;

afterEach(async () => {
  await nextTurn(); // Node.js 20 loops forever if a session is destroyed while it handles a stream's reset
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

function openSession(port: number, initialWindowSize = 65_535): ClientHttp2Session {
  const session = connect(`http://127.0.0.1:${port}`, {
    settings: { initialWindowSize },
    maxSessionMemory: 1000,
  });
  cleanups.push(() => session.destroy());
  return session.on('error', () => undefined);
}

/** Starts a call and sends one message, but neither ends the request nor reads the response. */
function openCall(session: ClientHttp2Session, path: string, message: Buffer = EMPTY): ClientHttp2Stream {
  const stream = session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc' });
  const header = Buffer.alloc(5);
  header.writeUInt32BE(message.length, 1);
  stream.on('error', () => undefined).write(Buffer.concat([header, message]));
  return stream;
}

interface Victim {
  readonly sender: Sender;
  readonly port: number;
  /** Resolves with the number of requests that the gate has passed on, once `count` requests have arrived. */
  passedOf(count: number): Promise<number>;
}

async function serve(
  handlers: object,
  sender: Sender = { id: ++lastId, isUntrusted: true },
): Promise<Victim> {
  let passed = 0;
  const countRequests: ServerInterceptor = (_method, call) =>
    new ServerInterceptingCall(call, {
      start: (next) => next({ onReceiveMessage: (message, pass) => (passed++, pass(message)) }),
    });
  const binding = { service, handlers: handlers as UntypedServiceImplementation };
  const server = createGatedServer([binding], () => sender, { interceptors: [countRequests] });
  cleanups.push(() => server.forceShutdown());
  const injector = server.createConnectionInjector(ServerCredentials.createInsecure());
  const budget = budgetOf(sender);
  const admit = jest.spyOn(budget, 'admit');
  return {
    sender,
    port: await listen((socket) => injector.injectConnection(socket)),
    passedOf: async (count) => {
      await until(() => admit.mock.calls.length >= count);
      await new Promise<void>((resolve) => budget.admit(0, resolve));
      admit.mock.calls.pop();
      return passed;
    },
  };
}

const times = <Item>(length: number, create: () => Item): Item[] => Array.from({ length }, create);
const FINISH = '/krg.Peer/FinishTransfer';

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

describe('decoded requests', () => {
  test('count against the sender while their calls are not half-closed, and only until then', async () => {
    const victim = await serve({});
    const session = openSession(victim.port);
    times(8, () => openCall(session, FINISH, LARGE_REQUEST));
    expect(await victim.passedOf(8)).toBe(5);
    session.destroy();
    await until(() => budgetOf(victim.sender).isIdle);
  });

  test('count after the status, while the caller keeps the stream open', async () => {
    const victim = await serve({});
    const session = openSession(victim.port);
    for (let count = 0; count < 5; count++) {
      const stream = openCall(session, FINISH, LARGE_REQUEST);
      await victim.passedOf(2 * count + 1); // two requests in one chunk would both be dropped
      stream.write(Buffer.alloc(5)); // a second request fails the call
      await once(stream, 'response');
    }
    openCall(session, FINISH, LARGE_REQUEST);
    expect(await victim.passedOf(11)).toBe(10);
  });

  test('count while the handlers of canceled calls run; further requests wait and then succeed', async () => {
    const responders: (() => void)[] = [];
    let isBlocking = true;
    const victim = await serve({
      FinishTransfer: unary(() =>
        isBlocking ? new Promise((resolve) => responders.push(() => resolve({}))) : {},
      ),
      Locate: unary(() => ({})),
    });
    const session = openSession(victim.port);
    const canceled = times(5, () => openCall(session, FINISH, LARGE_REQUEST).end());
    await until(() => responders.length === 5);
    for (const stream of canceled) stream.close(constants.NGHTTP2_CANCEL);
    const waiting = times(8, () => callUnary(session, FINISH, LARGE_REQUEST));
    expect(await victim.passedOf(13)).toBe(5);
    expect(await callUnary(session, '/krg.Peer/Locate', EMPTY)).toMatchObject({ status: status.OK });
    isBlocking = false;
    for (const respond of responders) respond();
    expect((await Promise.all(waiting)).map((reply) => reply.status)).toEqual(times(8, () => status.OK));
  });

  test('of many addresses share one limit, which does not delay members', async () => {
    let passed = 0;
    for (let address = 0; address < 4; address++) {
      const victim = await serve({}, { unknownAt: `192.0.2.${address}` });
      openCall(openSession(victim.port), FINISH, LARGE_REQUEST);
      passed += await victim.passedOf(1);
    }
    expect(passed).toBe(2);
    const member = await serve({ FinishTransfer: unary(() => ({})) });
    expect(await callUnary(openSession(member.port), FINISH, LARGE_REQUEST)).toMatchObject({ status: 0 });
  });

  test('count against a local user too', async () => {
    jest.spyOn(RequestBudget.prototype, 'trySpend').mockReturnValue(true); // a patient user
    const local = new LocalService(() => [
      { service: packageDefinition['krg.Tasks'] ?? {}, handlers } as never,
    ]);
    const handlers = { Launch: (stream: Duplex) => stream.once('data', () => stream.write({})) };
    cleanups.push(() => local.close());
    const caller = uncheckedCaller({ uid: 1234, gid: 1234, pid: 0 });
    const session = openSession(await listen((socket) => local.serve(socket, caller)));
    const request = packageDefinition['krg.Tasks']?.['Launch']?.requestSerialize({
      start: { args: new Array<string>(7).fill(LONG_TEXT) },
    });
    const statuses = times(24, async () => {
      const [headers] = await once(openCall(session, '/krg.Tasks/Launch', request), 'response');
      return Number((headers as Record<string, string>)['grpc-status'] ?? 0);
    });
    expect((await Promise.all(statuses)).filter((code) => code === 8)).toHaveLength(6);
  });
});

describe('the replies to a local user', () => {
  test('count until the user has read them', async () => {
    const reply = { results: new Array(80).fill({ message: LONG_TEXT }) }; // 10 MiB
    const handlers = { Control: unary(() => reply) };
    const local = new LocalService(() => [{ service: packageDefinition['krg.Local'] ?? {}, handlers }]);
    cleanups.push(() => local.close());
    const caller = uncheckedCaller({ uid: 1236, gid: 1236, pid: 0 });
    const session = openSession(await listen((socket) => local.serve(socket, caller)));
    const startCall = async (): Promise<{ stream: ClientHttp2Stream; code: number }> => {
      const stream = openCall(session, '/krg.Local/Control', EMPTY).end();
      let code = 0;
      const onHeaders = (headers: Record<string, unknown>): void =>
        void (code = Number(headers['grpc-status'] ?? 0));
      await once(stream.on('response', onHeaders).on('trailers', onHeaders), 'readable');
      return { stream, code };
    };
    const calls = await Promise.all(times(8, startCall));
    expect(calls.map(({ code }) => code).filter(Boolean)).toEqual(times(2, () => status.RESOURCE_EXHAUSTED));
    await Promise.all(
      calls.filter(({ code }) => code === 0).map(({ stream }) => once(stream.resume(), 'close')),
    );
    expect((await startCall()).code).toBe(status.OK);
  });

  test('repeat a long error for only some of the targets', () => {
    const results =
      replyOf([...new Array<object>(1000).fill({ message: LONG_TEXT }), { errno: 0 }]).results ?? [];
    expect(results.filter(({ message }) => message === LONG_TEXT)).toHaveLength(8);
    expect(results.slice(-2)).toEqual([{ message: 'failed; see the earlier errors' }, { errno: 0 }]);
  });
});

describe('a canceled call', () => {
  test.each([
    ['number', '', MAX_RUNNING_HANDLERS],
    ['size', LONG_TEXT, 63], // each request is charged at a little over 0.5 MiB
  ])("of a local user counts in its %s until the call's handler responds", async (_limit, token, limit) => {
    jest.spyOn(RequestBudget.prototype, 'trySpend').mockReturnValue(true); // a patient user
    const responders: (() => void)[] = [];
    let onStart = (): void => undefined;
    const Checkpoint = unary(() => new Promise((resolve) => (responders.push(() => resolve({})), onStart())));
    const local = new LocalService(() => [
      { service: packageDefinition['krg.Local'] ?? {}, handlers: { Checkpoint } },
    ]);
    cleanups.push(
      () => local.close(),
      () => responders.forEach((respond) => respond()),
    );
    const request = packageDefinition['krg.Local']?.['Checkpoint']?.requestSerialize({
      token,
      previousToken: token,
    });
    const connectAs = (uid: number): Promise<number> =>
      listen((socket) => local.serve(socket, uncheckedCaller({ uid, gid: uid, pid: 0 })));
    // Resolves with whether the handler has started, and then disconnects.
    const abandonCall = async (port: number): Promise<boolean> => {
      const session = openSession(port);
      const started = new Promise<boolean>((resolve) => (onStart = () => resolve(true)));
      const refused = once(openCall(session, '/krg.Local/Checkpoint', request).end(), 'response');
      const hasStarted = await Promise.race([
        started,
        refused.then(
          () => false,
          () => false,
        ),
      ]);
      await nextTurn();
      session.destroy();
      return hasStarted;
    };
    const attacker = await connectAs(1234);
    for (let count = 0; count < limit; count++) expect(await abandonCall(attacker)).toBe(true);
    expect([await abandonCall(attacker), await abandonCall(await connectAs(1235))]).toEqual([false, true]);
    responders[0]?.();
    expect(await abandonCall(attacker)).toBe(true);
  });

  test("counts against a local user's further waits until the wait's handler responds", () => {
    const responders: (() => void)[] = [];
    const AwaitExit = (_call: unknown, respond: (error: null) => void): unknown =>
      responders.push(() => respond(null));
    const binding = { service: packageDefinition['krg.Local'] ?? {}, handlers: { AwaitExit } };
    const { handlers } = limitRunningHandlers(binding, 1237);
    const startWait = (): EventEmitter => {
      const call = Object.assign(new EventEmitter(), { request: {} });
      handlers['AwaitExit']?.(call as never, () => undefined);
      return call;
    };
    times(MAX_CANCELED_POLLS + 10, () => startWait().emit('cancelled'));
    expect(responders).toHaveLength(MAX_CANCELED_POLLS);
    responders.pop()?.();
    times(10, startWait);
    expect(responders).toHaveLength(MAX_CANCELED_POLLS + 9);
  });

  test("leaves the queue of its sender's overdrawn budget", async () => {
    const { sender, port } = await serve({});
    const budget = budgetOf(sender);
    jest.spyOn(budget, 'delayMs').mockReturnValue(50);
    times(10_000, () => budget.admit(0, () => undefined)); // outlasts the test
    const admit = jest.spyOn(budget, 'admit').mockClear();
    const stream = openCall(openSession(port), FINISH);
    await until(() => admit.mock.calls.length === 1);
    const [work] = admit.mock.calls.map((args) => new WeakRef(args[1]));
    admit.mockClear();
    stream.close(constants.NGHTTP2_CANCEL);
    await eventually(async () => (await nextTurn(), collect(), work?.deref() === undefined), Boolean, 30_000);
    jest.restoreAllMocks();
    await new Promise<void>((resolve) => budget.admit(0, resolve));
  });

  test('leaves the fair queue', async () => {
    const { Log } = guardHandlers({ service: {}, handlers: { Log: () => undefined } }, 'flooder');
    const queueAndCancel = (): WeakRef<object> => {
      const call = Object.assign(new EventEmitter(), { request: {} });
      (Log as (call: object) => void)(call);
      call.emit('cancelled');
      return new WeakRef(call.request);
    };
    times(100, () => enqueueFairly('flooder', () => undefined));
    const request = queueAndCancel();
    await nextTurn();
    collect();
    expect(request.deref()).toBeUndefined();
    await new Promise<void>((resolve) => enqueueFairly('flooder', resolve));
  });
});

test('resets new streams while a sender keeps 512 streams of finished calls open', async () => {
  const session = openSession((await serve({})).port);
  const isAnswered = (): Promise<boolean> =>
    new Promise((resolve) =>
      openCall(session, '/krg.Peer/Locate', Buffer.of(0xff))
        .once('response', () => resolve(true))
        .once('close', () => resolve(false)),
    );
  expect(await Promise.all(times(512, isAnswered))).not.toContain(false);
  expect(await isAnswered()).toBe(false);
});

describe('unread replies', () => {
  const reply = { facts: [{ bootId: Buffer.alloc(10 << 20) }], digest: Buffer.alloc(10 << 20) };

  test('of unary calls count against the caller', async () => {
    let answered = 0;
    const victim = await serve({ Roster: unary(() => (answered++, reply)) });
    const session = openSession(victim.port, 0);
    const streams = times(12, () => openCall(session, '/krg.Peer/Roster').end());
    await Promise.all(streams.map((stream) => once(stream, 'response')));
    const statuses = streams.map(async (stream) => {
      const [trailers] = await once(stream.resume(), 'trailers');
      return Number((trailers as Record<string, string>)['grpc-status']);
    });
    session.settings({ initialWindowSize: 1 << 24 });
    session.setLocalWindowSize(1 << 28);
    expect([answered, (await Promise.all(statuses)).filter((code) => code === 0).length]).toEqual([12, 9]);
  });

  test('of streams count against the caller, even after the agent has ended the stream', async () => {
    let queued = 0;
    const Gossip = (stream: Duplex): void => {
      times(4, () => stream.write(reply));
      queued += stream.writableLength;
      stream.end();
    };
    const victim = await serve({ Gossip });
    const session = openSession(victim.port, 0);
    await Promise.all(
      times(4, () => {
        const stream = openCall(session, '/krg.Peer/Gossip');
        return new Promise((resolve) => stream.once('response', resolve).once('close', resolve));
      }),
    );
    expect(queued).toBeLessThan(12);
    await nextTurn();
    session.destroy();
    await until(() => budgetOf(victim.sender).isIdle);
  });

  test('of a watch are not followed by more, whatever the client acknowledges', async () => {
    const writes: (() => void)[] = [];
    const stream = new Duplex({
      objectMode: true,
      read: () => undefined,
      write: (_update, _encoding, done) => void writes.push(done),
    });
    const ready = jest.fn();
    streamSender(stream as unknown as WatchStream)({} as never, ready);
    stream.push({});
    await nextTurn();
    expect(ready).not.toHaveBeenCalled();
    writes[0]?.();
    await until(() => ready.mock.calls.length === 1);
  });

  test('of gossip hold one member table and a few packets per message', async () => {
    const written: GossipMessage[] = [];
    const call = { on: () => undefined, writableLength: 0, write: (sent: object) => written.push(sent) };
    const stream = new GossipStream(call as never, undefined, {} as never, 0);
    const table = encodeSwimMessage({ kind: 'sync', wantsReply: false, members: [] });
    const ack = encodeSwimMessage({ kind: 'ack', seq: 1, updates: [] });
    times(500, () => stream.send({ swim: [table, ack] }));
    await nextTurn();
    expect(written.map(({ swim }) => swim)).toEqual([[table, ...times(31, () => ack)]]);
  });
});

test.each([
  ['while its guests are being confirmed', { isUntrusted: true }, false],
  [
    'without reading the acknowledgments',
    { owner: { uid: 1, gid: 1, userName: 'alice', groupName: 'users' } },
    true,
  ],
])('drops the watch of a node that sends updates %s', (_label, kind, writableNeedDrain) => {
  const stream = Object.assign(new EventEmitter(), { writableNeedDrain, cancel: jest.fn() });
  Object.assign(stream, { write: jest.fn(), pause: jest.fn() });
  const other = { id: 2, ...kind };
  const peers = Object.assign(new EventEmitter(), {
    ...{ self: { id: 1 }, members: [other], otherMembers: [other] },
    client: () => ({ watch: () => stream }),
    confirmGuests: () => new Promise(() => undefined),
  });
  const agent = { peers, gossip: { failureDetector: { isReachable: () => true } } };
  const nodeWatch = { subscribe: () => () => undefined };
  const watcher = new Duplex({ objectMode: true, read: () => undefined, write: () => undefined });
  new ClusterWatch(agent as never, { nodes: () => [] }, nodeWatch as never).serve(watcher as never, {
    uid: 0,
  });
  const change = { processes: [], removedPids: [], entries: [], migrations: [], idle: [] };
  times(2, () => stream.emit('data', change));
  expect(stream.cancel).toHaveBeenCalled();
});

test('refuses a second connection from the address and port of an open connection', async () => {
  const server = new RpcServer([{ service, handlers: {} }], [], { error: () => undefined } as never);
  cleanups.push(() => server.close());
  const accepted: Socket[] = [];
  const accept = (socket: Socket): void => {
    accepted.push(socket);
    server.accept(Object.assign(socket, { getPeerCertificate: () => ({}) }) as TLSSocket, { id: 2 });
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

describe('a short value that the agent stores', () => {
  const decode = (method: string, reply: object): Record<string, unknown> => {
    const bytes = service[method]?.responseSerialize(reply) ?? EMPTY;
    const decoded = decodeMessage(`/krg.Peer/${method}`, 'response', bytes, { id: 2, isUntrusted: true });
    return (decoded as { message: Record<string, unknown> }).message;
  };

  test('does not keep the rest of a truncated text', () => {
    const heapBytes = (): number => (collect(), getHeapStatistics().used_heap_size);
    const reason = 'x'.repeat(900_000);
    const before = heapBytes();
    const kept = times(40, () => decode('Reserve', { reason })['reason']);
    expect([heapBytes() - before < 18e6, kept.length]).toEqual([true, 40]);
  });

  test('does not keep the rest of its message', () => {
    const { digest } = decode('Roster', { digest: Buffer.of(1), certificates: [LONG_TEXT] });
    expect((digest as Buffer).buffer.byteLength).toBeLessThan(LONG_TEXT.length);
  });

  test('does not keep the other /proc rows of its reply', () => {
    const decoder = new RowDeltaDecoder();
    const keys: Buffer[] = [];
    for (let generation = 1; generation <= 9; generation++) {
      const row = Buffer.alloc(8 << 20)
        .subarray(0, 12)
        .fill(generation);
      keys.push(row.subarray(4));
      decoder.apply({ series: 1, generation, rows: [row], present: Buffer.concat(keys) });
    }
    const rows = decoder.currentRows();
    expect(rows).toEqual(keys.map((_key, index) => Buffer.alloc(12, index + 1)));
    expect(rows.filter(({ buffer }) => buffer.byteLength === 8 << 20)).toEqual([]);
  });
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

describe('text with many control characters', () => {
  const text = 'a\x01'.repeat(1 << 19);

  test('takes at most three bytes of the heap per character once it is printable', () => {
    setFlagsFromString('--expose-gc');
    const collect = runInNewContext('gc') as () => void;
    const heapBytes = (): number => (collect(), getHeapStatistics().used_heap_size);
    const before = heapBytes();
    const kept = times(4, () => printable(text));
    expect(heapBytes() - before).toBeLessThan(3 * kept.length * text.length);
    expect(kept[0]?.slice(0, 4)).toBe('a?a?');
  });

  test("is truncated in an untrusted node's /proc row", () => {
    const pid = 2 * 65_536 + 28;
    const row = encodeRow({
      ...{ pid, tgid: pid, uid: 0, gid: 0, startTicks: 1, processor: 0, middle: '0', tail: '0' },
      ...{
        head: `${pid} (x) S${' 0'.repeat(18)}`,
        status: `Name:\t${text}`,
        cmdline: text,
        files: new Map(),
      },
    });
    const rows = filterUntrustedRows(2, [row], new Map()).map(decodeRow);
    expect(rows.map(({ cmdline, status }) => [cmdline.length, status.length < 66_000])).toEqual([
      [65_536, true],
    ]);
  });
});
