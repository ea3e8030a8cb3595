// Tests the limits on what an untrusted node or rootless agent can make the agent spend: the memory and time of
// calls over real gRPC connections, the removal of files, the layout of rows, and queued replies.
import { execFileSync } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { connect, constants, createServer, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { credentials, ServerCredentials, status, type Server, type ServiceDefinition } from '@grpc/grpc-js';
import { RosterExchange } from '../../agent/cluster/membership/roster-exchange';
import { createGatedClient, createGatedServer, decodeMessage } from '../../agent/cluster/rpc/gate';
import { unary } from '../../agent/cluster/rpc/handlers';
import { MAX_OPEN_CALLS } from '../../agent/cluster/rpc/open-calls';
import { budgetOf, type Sender } from '../../agent/cluster/rpc/peer-budget';
import { filterMembershipMessage } from '../../agent/cluster/rpc/untrusted-filter';
import { TaskHost } from '../../agent/migration/tasks/task-host';
import { TaskMemoryQuota } from '../../agent/migration/tasks/task-memory';
import { imageOf } from '../../agent/platform/criu/image-format';
import { renameGhosts } from '../../agent/platform/criu/image-ghosts';
import { removePrivateDirectory } from '../../agent/platform/daemon/private-directory';
import { layoutTable } from '../../cli/format/table';
import { packageDefinition } from '../../proto';
import { eventually, scratchDirectory } from '../helpers/migration';
import { callUnary } from '../helpers/peer-server';
import { DetectorDriver } from '../unit/agent/cluster/swim/fixtures';

const OVER_BUDGET = 'more incomplete messages than its budget allows';
/** The header of a 16 MB message. An untrusted node's budget has memory for six. */
const HEADER = Buffer.of(0, 0, 0xf4, 0x24, 0);
const scratch = scratchDirectory();
const servers: Server[] = [];

afterEach(() => jest.restoreAllMocks());
afterAll(() => {
  for (const server of servers) server.forceShutdown();
  scratch.remove();
});

async function serve(sender: Sender, handle: () => Promise<object>, method = 'Locate'): Promise<string> {
  const service = packageDefinition['krg.Peer'] as unknown as ServiceDefinition;
  const server = createGatedServer([{ service, handlers: { [method]: unary(handle) } }], () => sender, {
    'grpc.max_receive_message_length': 16 << 20,
  });
  servers.push(server);
  const port = await new Promise<number>((resolve) =>
    server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (_error, bound) => resolve(bound)),
  );
  return `http://127.0.0.1:${port}`;
}

const untilIdle = (sender: Sender): Promise<boolean> =>
  eventually(() => Promise.resolve(budgetOf(sender).isIdle), Boolean);

test('limits the incomplete requests of all calls together, until the calls end', async () => {
  const sender = { id: 11, isUntrusted: true } as const;
  const session = connect(await serve(sender, () => Promise.resolve({}))).on('error', () => undefined);
  const responses = Array.from({ length: 7 }, async () => {
    const headers = { ':method': 'POST', ':path': '/krg.Peer/Locate', 'content-type': 'application/grpc' };
    const stream = session.request(headers).on('error', () => undefined);
    stream.write(HEADER);
    const [response] = (await once(stream, 'response')) as [Record<string, string>];
    return decodeURI(response['grpc-message'] ?? '');
  });
  expect(await Promise.any(responses)).toContain(OVER_BUDGET);
  session.destroy();
  await untilIdle(sender);
}, 30_000);

// With no size, the shared budget would take the handler for a quiet node's small message, and start it immediately.
test('queues a handler with the size of its request, if the request ends while the budget is overdrawn', async () => {
  const sender = { id: 41, isUntrusted: true } as const;
  const session = connect(await serve(sender, () => Promise.resolve({}), 'Roster')).on(
    'error',
    () => undefined,
  );
  const admit = jest.spyOn(budgetOf(sender), 'admit');
  const request = packageDefinition['krg.Peer']?.Roster?.requestSerialize({
    certificates: ['x'.repeat(900)],
  }) as Buffer;
  const header = Buffer.alloc(5);
  header.writeUInt32BE(request.length, 1);
  const stream = session.request({
    ':method': 'POST',
    ':path': '/krg.Peer/Roster',
    'content-type': 'application/grpc',
  });
  stream.write(Buffer.concat([header, request]));
  await eventually(() => Promise.resolve(admit.mock.calls.length), Boolean);
  budgetOf(sender).chargeArrival(1250);
  await once(stream.end(), 'response');
  expect(admit.mock.calls.map(([bytes]) => bytes)).toEqual([request.length, request.length]);
  session.destroy();
}, 30_000);

test('limits the incomplete responses of all calls together, until the calls end', async () => {
  const sender = { id: 12, isUntrusted: true } as const;
  const server = createServer().listen(0, '127.0.0.1');
  server.on('stream', (stream: ServerHttp2Stream) => {
    stream.on('error', () => undefined);
    stream.respond({ 'content-type': 'application/grpc' });
    stream.resume().write(HEADER);
  });
  await once(server, 'listening');
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const options = { 'grpc.enable_http_proxy': 0, 'grpc.max_receive_message_length': 16 << 20 };
  const client = createGatedClient('Peer', sender, address, credentials.createInsecure(), options);
  const calls: { cancel(): void }[] = [];
  const firstError = await new Promise((resolve) => {
    while (calls.length < 7) calls.push(client.locate({}, resolve));
  });
  expect(String(firstError)).toContain(OVER_BUDGET);
  for (const call of calls) call.cancel();
  await untilIdle(sender);
  client.close();
  server.close();
}, 30_000);

test("charges a handler's asynchronous steps, but neither other work nor what outlives the call", async () => {
  // The CPU clock is fake, because the real clock also counts the garbage collections of the Jest worker.
  let usedUs = 0;
  jest
    .spyOn(process, 'cpuUsage')
    .mockImplementation((since) => ({ user: usedUs - (since?.user ?? 0), system: 0 }));
  const useCpu = (ms: number): void => void (usedUs += 1000 * ms);
  const sender = { id: 13, isUntrusted: true } as const;
  const charge = jest.spyOn(budgetOf(sender), 'charge');
  let [onWaiting, resume] = [(): void => undefined, (): void => undefined];
  let leftover = Promise.resolve();
  const waiting = new Promise<void>((resolve) => (onWaiting = resolve));
  const url = await serve(sender, async () => {
    await new Promise<void>((resolve) => ((resume = resolve), onWaiting()));
    await delay(1);
    useCpu(100);
    leftover = reply.then(() => delay(1)).then(() => useCpu(200));
    return {};
  });
  const session = connect(url).on('error', () => undefined);
  const reply: Promise<unknown> = callUnary(session, '/krg.Peer/Locate', Buffer.alloc(0));
  await waiting;
  useCpu(400);
  resume();
  expect(await reply).toMatchObject({ status: 0 });
  await leftover;
  session.destroy();
  // The fixed charges for a call add a fraction of a millisecond.
  expect(Math.floor(charge.mock.calls.reduce((sum, [ms]) => sum + ms, 0))).toBe(100);
}, 60_000);

test.each([
  ['refused', { refusal: { code: 'pid-in-use' } }, 100],
  ['successful', {}, 0],
])('charges a migration only if it fails: %s', async (_title, reply, chargedMs) => {
  let usedUs = 0;
  jest
    .spyOn(process, 'cpuUsage')
    .mockImplementation((since) => ({ user: usedUs - (since?.user ?? 0), system: 0 }));
  const sender = { id: 13, isUntrusted: true } as const;
  const charge = jest.spyOn(budgetOf(sender), 'charge');
  const url = await serve(sender, () => delay(1).then(() => ((usedUs += 100_000), reply)), 'Migrate');
  const session = connect(url).on('error', () => undefined);
  expect(await callUnary(session, '/krg.Peer/Migrate', Buffer.alloc(0))).toMatchObject({ status: 0 });
  session.destroy();
  expect(Math.floor(charge.mock.calls.reduce((sum, [ms]) => sum + ms, 0))).toBe(chargedMs);
});

test('starts no burst of handlers whose requests have passed the budget in advance', async () => {
  const sender = { id: 41, isUntrusted: true } as const;
  const budget = budgetOf(sender);
  const overdraftsMs: number[] = [];
  const url = await serve(sender, () => {
    overdraftsMs.push(budget.delayMs());
    while (budget.delayMs() === 0) budget.charge(10);
    budget.charge(100); // takes 400 ms to recover
    return Promise.resolve({});
  });
  const admit = jest.spyOn(budget, 'admit');
  const session = connect(url).on('error', () => undefined);
  const headers = { ':method': 'POST', ':path': '/krg.Peer/Locate', 'content-type': 'application/grpc' };
  const streams = Array.from({ length: 10 }, () => session.request(headers).resume());
  for (const stream of streams) stream.write(Buffer.alloc(5));
  await eventually(
    () => Promise.resolve(admit.mock.calls.length),
    (count) => count >= streams.length,
  );
  await Promise.all(streams.map((stream) => once(stream.end(), 'end')));
  session.destroy();
  expect(overdraftsMs).toHaveLength(streams.length);
  expect(Math.max(...overdraftsMs)).toBeLessThan(2500);
}, 60_000);

test('limits the handlers that still run for canceled calls, until the handlers respond', async () => {
  const sender = { id: 14, isUntrusted: true } as const;
  let [onStarted, respond] = [(): void => undefined, (): void => undefined];
  const responded = new Promise<object>((resolve) => (respond = () => resolve({})));
  const url = await serve(sender, () => (onStarted(), responded));
  const session = connect(url).on('error', () => undefined);
  const headers = { ':method': 'POST', ':path': '/krg.Peer/Locate', 'content-type': 'application/grpc' };
  for (let count = 0; count < MAX_OPEN_CALLS; count++) {
    const stream = session.request(headers).on('error', () => undefined);
    await new Promise<void>((resolve) => ((onStarted = resolve), stream.end(Buffer.alloc(5))));
    stream.close(constants.NGHTTP2_CANCEL);
  }
  const call = (): Promise<unknown> => callUnary(session, '/krg.Peer/Locate', Buffer.alloc(0));
  onStarted = respond;
  expect(await call()).toMatchObject({ status: status.RESOURCE_EXHAUSTED });
  respond();
  expect(await call()).toMatchObject({ status: status.OK });
  session.destroy();
  await untilIdle(sender);
}, 60_000);

test.each([
  ['ProcView', 31],
  ['ListProcesses', 32],
  ['Why', 33],
])(
  'runs one %s at a time, and the next only when the budget has recovered',
  async (method, id) => {
    const sender = { id, isUntrusted: true } as const;
    const starts: { readonly running: number; readonly isOverdrawn: boolean }[] = [];
    const delayMs = jest.spyOn(budgetOf(sender), 'delayMs');
    const admit = jest.spyOn(budgetOf(sender), 'admit');
    let running = 0;
    const scan = async (): Promise<object> => {
      starts.push({ running: ++running, isOverdrawn: delayMs.mock.results.at(-1)?.value !== 0 });
      while (admit.mock.calls.length < 3) await delay(1);
      for (let turn = 0; turn < 20; turn++) await new Promise(setImmediate); // the fair queue starts one per turn
      budgetOf(sender).charge(starts.length === 1 ? 1050 : 0); // a little more than the burst
      running--;
      return {};
    };
    const session = connect(await serve(sender, scan, method)).on('error', () => undefined);
    await Promise.all([1, 2, 3].map(() => callUnary(session, `/krg.Peer/${method}`, Buffer.alloc(0))));
    session.destroy();
    expect(starts).toEqual(Array.from({ length: 3 }, () => ({ running: 1, isOverdrawn: false })));
  },
  60_000,
);

test("runs one roster exchange at a time for a peer's many streams, and charges each merge", async () => {
  const sender = { id: 18, isUntrusted: true } as const;
  const [streams, digest] = [new EventEmitter(), Buffer.of(1)];
  const call = jest.fn(() => Promise.resolve({ ok: true, value: { digest } }));
  const peers = Object.assign(new EventEmitter(), {
    ...{ otherMembers: [sender], call },
    ...{ resetBackoff: () => undefined, setDialable: () => undefined },
  });
  const roster = Object.assign(new EventEmitter(), { digest: () => digest, merge: () => 'merged' });
  const measure = jest.spyOn(budgetOf(sender), 'measure');
  void new RosterExchange({ gossip: { streams }, peers, roster } as never);
  for (let count = 0; count < 200; count++) streams.emit('opened', sender.id);
  expect(call).toHaveBeenCalledTimes(1);
  await delay(0);
  expect(measure.mock.results.map(({ value }) => value as unknown)).toEqual(['merged', 'merged']);
});

test.each<[string, (exchange: RosterExchange) => unknown]>([
  ['a request', (exchange) => exchange.handleRoster({ digest: Buffer.of(1) } as never)],
  ["a member's reply", (exchange) => exchange.syncWithNode(19)],
  ['a reply from an unknown address', (exchange) => exchange.syncWithEndpoint('10.0.0.9:7700')],
])('writes the roster entries of %s in the background', async (_, receive) => {
  const digest = Buffer.of(1);
  const reply = (): Promise<unknown> => Promise.resolve({ ok: true, value: { digest } });
  const peers = Object.assign(new EventEmitter(), {
    ...{ otherMembers: [{ id: 19, isUntrusted: true }], call: reply, sendRosterTo: reply },
    ...{ resetBackoff: () => undefined, setDialable: () => undefined },
  });
  const merge = jest.fn();
  const roster = Object.assign(new EventEmitter(), { digest: () => digest, toMessage: () => ({}), merge });
  await receive(new RosterExchange({ gossip: { streams: new EventEmitter() }, peers, roster } as never));
  expect(merge.mock.calls).toEqual([[{ digest }, 'later']]);
});

test('removes a directory with many files in the background, and frees its name immediately', async () => {
  const directory = join(scratch.path, '1.2.in');
  mkdirSync(join(directory, '1'), { recursive: true });
  for (let file = 0; file < 600; file++) writeFileSync(join(directory, '1', `${file}.img`), '');
  removePrivateDirectory(directory);
  expect([existsSync(directory), readdirSync(scratch.path).length]).toEqual([false, 1]);
  await eventually(
    () => Promise.resolve(readdirSync(scratch.path)),
    (names) => names.length === 0,
  );
}, 60_000);

test('pads no row of a table to the width of a huge cell, and keeps that cell whole', () => {
  const columns = ['ARGS', 'PID'].map((header) => ({ header, align: 'left' }) as const);
  const huge = 'x'.repeat(100_000);
  const [, first = '', second = ''] = layoutTable(columns, [
    [huge, '1'],
    ['sleep', '2'],
  ]);
  expect([first === `${huge} 1`, second.length < 300]).toEqual([true, true]);
});

test("sends a task's home node one refusal, however many invalid commands follow", () => {
  const send = jest.fn(() => false);
  const admission = { admit: () => undefined, recordArrival: () => undefined };
  const endpoint = new TaskHost(admission, new TaskMemoryQuota()).accept(send);
  for (const kind of ['prepare', 'code', 'prepare', 'code'] as const) endpoint.receive({ kind });
  expect(send.mock.calls).toEqual([[expect.objectContaining({ kind: 'refused' })]]);
});

test("accepts an untrusted node's ack only for a ping to that node", () => {
  const driver = new DetectorDriver(6);
  const ack = (from: number, seq: number): unknown =>
    driver.receive(
      from,
      filterMembershipMessage(from, { id: 1, epoch: 1 }, { kind: 'ack', seq, updates: [] }),
    );
  driver.advance(250);
  driver.receive(2, { kind: 'ping-req', seq: 99, target: 3, updates: [] });
  const pings = driver.sent('ping');
  const openCounts = (): number[] => [driver.state.probes.length, driver.state.relays.length];
  for (const { to, seq } of pings) ack(to === 4 ? 5 : 4, seq);
  expect(openCounts()).toEqual([1, 1]);
  for (const { to, seq } of pings) ack(to, seq);
  expect(openCounts()).toEqual([0, 0]);
});

// A trusted node repeats these times in its /proc rows and its log, which other nodes accept only as a whole.
test.each([
  ['Describe', { description: { startTimeMs: 2 ** 63 } }, 'startTimeMs'],
  ['Dump', { steps: [{ ms: 2 ** 64 }, { ms: 2 ** 64 }] }, 'ms'],
  ['Dump', { steps: [{ overlapMs: 2 ** 64 }, { overlapMs: 2 ** 64 }] }, 'overlapMs'],
])(
  "rejects a time in a reply to %s that would invalidate the receiver's own replies",
  (method, reply, field) => {
    const bytes = packageDefinition['krg.Peer']?.[method]?.responseSerialize(reply) ?? Buffer.alloc(0);
    expect(decodeMessage(`/krg.Peer/${method}`, 'response', bytes, { id: 15, isUntrusted: true })).toEqual({
      problem: expect.stringContaining(`.${field} is not between`),
    });
  },
);

test("accepts only so many CPU features from a node that a trusted node can pass on all nodes' lists", () => {
  const gossip = (nodes: number, count: number, length: number, sender: Sender): object => {
    const cpuFeatures = new Array<string>(count).fill('x'.repeat(length));
    const labels = new Array<string>(16).fill('x'.repeat(32));
    const facts = new Array<object>(nodes).fill({
      node: 255,
      agentVersion: 'x'.repeat(128),
      cpuFeatures,
      labels,
    });
    const bytes = packageDefinition['krg.Peer']?.['Gossip']?.responseSerialize({ facts }) ?? Buffer.alloc(0);
    return decodeMessage('/krg.Peer/Gossip', 'response', bytes, sender);
  };
  const untrusted = { id: 16, isUntrusted: true } as const;
  expect(gossip(1, 257, 24, untrusted)).toHaveProperty('problem');
  expect(gossip(1, 256, 25, untrusted)).toHaveProperty('problem');
  expect(Object.keys(gossip(255, 256, 24, { id: 17 }))).toEqual(['message']);
});

test.each([
  [{ labels: ['\u001b[2J'] }],
  [{ labels: ['a,b'] }],
  [{ labels: ['x'.repeat(33)] }],
  [{ labels: new Array<string>(17).fill('x') }],
  [{ gpus: 65 }],
])('rejects the gossiped facts %j', (facts) => {
  const bytes = packageDefinition['krg.Peer']?.['Gossip']?.responseSerialize({ facts: [facts] });
  expect(decodeMessage('/krg.Peer/Gossip', 'response', bytes ?? Buffer.alloc(0), { id: 17 })).toEqual({
    problem: expect.stringMatching(/labels|gpus/),
  });
});

test("does not fill the file system with the copy of a deleted file's image", async () => {
  const directory = join(scratch.path, 'images');
  const image = (message: number[]): Buffer =>
    imageOf(Buffer.alloc(8), [{ message: Buffer.from(message), raw: Buffer.alloc(0) }]);
  mkdirSync(directory);
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', directory]);
  try {
    writeFileSync(join(directory, 'remap-fpath.img'), image([8, 1, 16, 1, 24, 1])); // file 1 is ghost 1
    // The ghost is root's, so a copy gives it another owner.
    writeFileSync(
      join(directory, 'ghost-file-1.img'),
      Buffer.concat([image([8, 0]), Buffer.alloc(600 << 10)]),
    );
    await expect(renameGhosts(directory, { uid: 1000, gid: 1000, groups: [] }, 'served')).rejects.toThrow(
      'not enough disk space',
    );
    expect(readdirSync(directory)).toHaveLength(2);
  } finally {
    execFileSync('umount', ['--lazy', directory]);
  }
});
