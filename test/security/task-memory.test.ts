// Tests that every large buffer of a task is either freed or charged to the task's user, however the caller ends the
// call. The measure is the process's memory after a garbage collection. The attacker is a raw HTTP/2 client, with a
// forged runner. Needs no lab.
import { createHash } from 'node:crypto';
import { existsSync, rmSync } from 'node:fs';
import { connect, type ClientHttp2Session, type ClientHttp2Stream } from 'node:http2';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Server, ServerCredentials, type MethodDefinition, type ServiceDefinition } from '@grpc/grpc-js';
import { addServices } from '../../agent/cluster/rpc/handlers';
import { limitLocalCalls } from '../../agent/cluster/rpc/heap-shares';
import { HomeTask } from '../../agent/migration/tasks/home-task';
import { createTasksService, HomeTasks } from '../../agent/migration/tasks/home-tasks';
import { TaskHost, taskHostHandlers } from '../../agent/migration/tasks/task-host';
import { TaskMemoryQuota } from '../../agent/migration/tasks/task-memory';
import { ChunkReader, ChunkWriter, type TaskMessage } from '../../agent/migration/tasks/task-messages';
import { ok, packageDefinition, refuse, type TaskChunk } from '../../proto';
import { eventually } from '../helpers/eventually';
import { scratchDirectory } from '../helpers/scratch';

jest.setTimeout(120_000);
setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

const UID = 51_000;
const STATE_BYTES = 64 << 20;
const BUNDLE = Buffer.from('0');
const hostService = packageDefinition['krg.TaskHost'] as ServiceDefinition;
const METHODS = { ...(packageDefinition['krg.Tasks'] as ServiceDefinition), ...hostService };
const scratch = scratchDirectory();
const done = join(scratch.path, 'done');
let quota: TaskMemoryQuota;
let host: TaskHost;
let server: Server;
let session: ClientHttp2Session;
let baseline: { readonly freeBytes: number; readonly heldBytes: number };
const refusals = jest.fn(() => refuse('task-exited'));

const heldBytes = (): number => (collect(), process.memoryUsage().arrayBuffers);
const chargedBytes = (): number => baseline.freeBytes - quota.freeBytesFor(UID);
const until = (isTrue: () => boolean): Promise<boolean> =>
  eventually(() => Promise.resolve(isTrue()), Boolean, 60_000);

beforeEach(async () => {
  rmSync(done, { force: true });
  refusals.mockClear();
  quota = new TaskMemoryQuota();
  host = new TaskHost({ admit: () => undefined, recordArrival: () => undefined }, quota);
  const peers = { self: { id: 1 }, nodes: [], members: [], name: () => 'n1', findMember: refusals };
  const context = { peers, localHost: host };
  const tasks = new HomeTasks(context as never, { add: jest.fn() } as never, jest.fn(), quota, () =>
    ok({} as never),
  );
  server = new Server({ interceptors: [limitLocalCalls(UID)] });
  addServices(server, [
    createTasksService(tasks, { pid: process.pid, uid: UID, gid: UID }),
    { service: hostService, handlers: taskHostHandlers(host) },
  ]);
  const port = await promisify(server.bindAsync.bind(server))(
    '127.0.0.1:0',
    ServerCredentials.createInsecure(),
  );
  session = connect(`http://127.0.0.1:${port}`);
  baseline = { freeBytes: quota.freeBytesFor(UID), heldBytes: heldBytes() };
});
afterEach(async () => {
  session.destroy();
  await until(() => chargedBytes() === 0 && heldBytes() - baseline.heldBytes < STATE_BYTES / 4);
  server.forceShutdown();
});
afterAll(() => scratch.remove());

/** Opens a call whose replies nobody reads. */
function openCall(name: 'Launch' | 'Host'): { stream: ClientHttp2Stream; send: (message: object) => void } {
  const { path, requestSerialize } = METHODS[name] as MethodDefinition<TaskChunk, TaskChunk>;
  const stream = session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc' });
  const write = (chunk: TaskChunk): boolean => {
    const [header, body] = [Buffer.alloc(5), requestSerialize(chunk)];
    header.writeUInt32BE(body.length, 1);
    return stream.write(Buffer.concat([header, body]));
  };
  stream.on('error', () => undefined);
  return {
    stream,
    send: (message) => new ChunkWriter({ writable: true, write }).send(message as TaskMessage),
  };
}

function taskStart(isCut = false): object {
  const runner = join(__dirname, '../fixtures/hostile-runner.cjs');
  const variables = { STATE_BYTES: String(STATE_BYTES), IS_CUT: String(isCut), DONE: done };
  const hash = createHash('sha256').update(BUNDLE).digest('hex');
  const environment = { NODE_OPTIONS: `--require ${runner}`, ...variables };
  return { hash, uid: UID, key: Buffer.alloc(32), placement: 'home', environment };
}

const expectAllCharged = (): Promise<number> =>
  eventually(
    () => Promise.resolve(heldBytes() - baseline.heldBytes - chargedBytes()),
    (unchargedBytes) => unchargedBytes < STATE_BYTES / 4,
    3000, // before the agent closes the stream of an ended call
  );

const INVALID_MESSAGE = Buffer.from([0, 0, 0, 0, 1, 0xff]);
const ENDINGS: Record<string, (stream: ClientHttp2Stream) => unknown> = {
  'keeps the call open': () => undefined,
  'ends its half of the call': (stream) => stream.end(),
  'makes the call fail': (stream) => stream.write(INVALID_MESSAGE),
};

describe.each(Object.entries(ENDINGS))('if the caller %s', (_, endCall) => {
  async function end(stream: ClientHttp2Stream): Promise<void> {
    endCall(stream);
    for (let count = 0; count < 3; count++) await new Promise((resolve) => session.ping(resolve));
  }

  test.each(['state', 'bundle'])('the %s of a refused launch is not retained', async (large) => {
    const { stream, send } = openCall('Launch');
    if (large === 'state') send({ kind: 'state', data: Buffer.alloc(STATE_BYTES) });
    send({
      kind: 'launch',
      start: { node: 'none' },
      data: Buffer.alloc(large === 'bundle' ? STATE_BYTES : 1),
    });
    await until(() => refusals.mock.calls.length > 0);
    await end(stream);
    await expectAllCharged();
  });

  test.each([
    ['an unread', false],
    ['an incomplete', true],
  ])('%s checkpoint stays charged while the home node holds it', async (_kind, isCut) => {
    const { stream, send } = openCall('Launch');
    send({ kind: 'launch', start: taskStart(isCut), data: BUNDLE });
    await until(() => existsSync(done) && host.count === 0);
    await end(stream);
    await expectAllCharged();
  });

  test('an unread checkpoint stays charged while the hosting node holds it', async () => {
    const { stream, send } = openCall('Host');
    send({ kind: 'prepare', start: taskStart() });
    send({ kind: 'code', data: BUNDLE });
    send({ kind: 'begin' });
    await until(() => host.runningTasks().some(({ stateBytes }) => stateBytes > 0));
    await end(stream);
    expect(chargedBytes()).toBeGreaterThanOrEqual(STATE_BYTES);
    await expectAllCharged();
  });
});

test('closes the stream of an ended call whose replies the caller does not read', async () => {
  const { stream, send } = openCall('Launch');
  send({ kind: 'launch', start: taskStart(), data: BUNDLE });
  await until(() => existsSync(done) && chargedBytes() >= STATE_BYTES);
  // grpc-js reports a cancellation at the second status, although the first still waits behind the replies.
  stream.write(Buffer.concat([INVALID_MESSAGE, INVALID_MESSAGE]));
  await until(() => chargedBytes() === 0);
});

test('refuses a bundle whose hash would stall the agent', () => {
  const send = jest.fn();
  const endpoint = host.accept(send);
  endpoint.receive({ kind: 'code', data: Buffer.alloc((64 << 20) + 1) });
  endpoint.close();
  expect(send.mock.calls).toEqual([[expect.objectContaining({ refusalCode: 'task-bundle-too-large' })]]);
});

test.each([
  ['falling lengths', (index: number) => 4000 - index, 4000],
  ['large chunks', () => 512 << 10, 16],
])('keeps little of the padding around %s', (_title, lengthOf, count) => {
  const reader = new ChunkReader(jest.fn(), () => Infinity);
  for (let index = 0; index < count; index++) {
    const data = Buffer.alloc(2 * lengthOf(index) + 8000).subarray(0, lengthOf(index));
    reader.push({ data, more: true } as never);
  }
  const keptBytes = [...new Set(reader['parts'].map(({ buffer }) => buffer))].reduce(
    (sum, { byteLength }) => sum + byteLength,
    0,
  );
  expect(keptBytes / reader.bufferedBytes).toBeLessThan(1.25);
});

test('counts a buffer until its last chunk is sent, and only once', () => {
  const callbacks: (() => void)[] = [];
  const writer = new ChunkWriter({
    writable: true,
    write: (_, onSent) => (onSent && callbacks.push(onSent), true),
  });
  const data = Buffer.alloc(3 << 20);
  const unsentMiB = (counted?: Set<Buffer>): number => writer.unsentBytes(counted) >> 20;
  for (const kind of ['ahead', 'begin'] as const) writer.send({ kind, data });
  expect([unsentMiB(), unsentMiB(new Set([data]))]).toEqual([3, 0]);
  expect(callbacks.map((onSent) => (onSent(), unsentMiB()))).toEqual([3, 0]);
});

test("queues no long signal name for the task's node", () => {
  const terminate = jest.fn();
  HomeTask.prototype.signal.call({ current: { terminate } }, 'A'.repeat(1 << 17));
  expect(terminate.mock.calls).toEqual([['A'.repeat(16)]]);
});
