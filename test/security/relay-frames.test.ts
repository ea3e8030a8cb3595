// Tests that an untrusted node cannot exhaust its home's CPU or memory by repeating frames on a relay, and
// cannot signal a guest's parent.
import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { Socket } from 'node:net';
import { constants } from 'node:os';
import { PassThrough } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { budgetOf } from '../../agent/cluster/rpc/peer-budget';
import { RelaySocket } from '../../agent/cluster/rpc/relay-socket';
import { BarrierQueue } from '../../agent/migration/trees/barrier-queue';
import { Guest } from '../../agent/migration/trees/guest';
import { ParentLinks } from '../../agent/migration/trees/parent-links';
import { RemoteTree } from '../../agent/migration/trees/remote-tree';
import { FramedSocket } from '../../agent/platform/native/framed-socket';
import { encodeFrame, FRAME, FrameReader, ReceivedFrame } from '../../agent/platform/wire/frames';
import { encodeControl } from '../../agent/platform/wire/control';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';

const payload = encodeControl('ProcessStatus', { pid: process.pid, waitStatus: 0 });

test('charges an untrusted node the CPU time that its frames take', () => {
  const [budget, costMs] = [budgetOf({ id: 200, isUntrusted: true }), 20];
  const charge = jest.spyOn(budget, 'charge');
  const socket = new Socket();
  const relay = new RelaySocket(socket as TLSSocket, budget, false);
  relay.on('frame', () => {
    const before = process.cpuUsage();
    while (process.cpuUsage(before).user < costMs * 1000) continue;
  });
  socket.emit('data', encodeFrame(FRAME.stopped, payload));
  relay.close();
  expect(charge.mock.calls.reduce((sum, [ms]) => sum + ms, 0)).toBeGreaterThanOrEqual(costMs);
});

// In a tree with thousands of processes, one HELLO takes this long, because every deputy gets a copy.
describe('frames that each take 30 ms', () => {
  const numbers = [0, 1, 2, 3, 4];
  const chunk = Buffer.concat(numbers.map((number) => encodeFrame(FRAME.hello, Buffer.of(number))));
  const newStream = (): TLSSocket => {
    const stream = new PassThrough();
    return Object.assign(stream, { setNoDelay: () => stream }) as never;
  };
  let events: (number | 'turn')[];

  function handle(frame: ReceivedFrame): void {
    events.push(frame.payload.readUInt8(0));
    setImmediate(() => events.push('turn'));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30);
  }

  const oneFramePerTurn = numbers.flatMap((number) => [number, 'turn']);
  beforeEach(() => (events = []));

  test('are read from a relay in separate turns of the event loop, and none is lost at the end', async () => {
    const stream = newStream();
    const relay = new RelaySocket(stream, budgetOf({ id: 201, isUntrusted: true }), false);
    relay.on('frame', handle);
    stream.end(chunk);
    await once(relay, 'close');
    await nextTurn();
    expect(events).toEqual(oneFramePerTurn);
  });

  test('are delivered in separate turns of the event loop after a barrier', async () => {
    const queue = new BarrierQueue(() => Promise.resolve());
    queue.add(new ReceivedFrame(FRAME.eof, [encodeFrame(FRAME.eof)]), () => undefined);
    for (const frame of new FrameReader().push(chunk)) queue.add(frame, () => handle(frame));
    while (events.length < oneFramePerTurn.length) await nextTurn();
    expect(events).toEqual(oneFramePerTurn);
  });

  test("are read one at a time from each of a sender's sockets while the budget is overdrawn", async () => {
    const stream = newStream();
    const link = new FramedSocket(stream);
    link.chargeTo({ measure: (work) => work(), delayMs: () => 60_000 });
    const onFrame = jest.fn();
    link.on('frame', onFrame);
    stream.write(chunk);
    await nextTurn();
    expect(onFrame).toHaveBeenCalledTimes(1);
  });
});

test('tells a deputy only once to keep O_APPEND, however often the exit is reported', async () => {
  const sent: number[] = [];
  const relay = Object.assign(new EventEmitter(), { send: () => true });
  const deputy = Object.assign(new EventEmitter(), {
    send: (type: number) => sent.push(type),
    forward: () => true,
  });
  const channels = [{ id: 1, pid: process.pid, kind: 'file', shared: true, key: 'log' }];
  const tree = new RemoteTree(
    { pid: process.pid, pids: [process.pid], channels, generation: 1, migrationId: '1' } as never,
    { open: () => Promise.resolve(deputy) } as never,
    { has: () => true },
    { relay: () => relay } as never,
    { remote_timeout_s: 60 },
    {} as never,
  );
  await tree.connectDeputies(() => false);
  tree.resume();
  for (const type of [FRAME.joined, FRAME.exit, FRAME.exit, FRAME.exit])
    relay.emit('frame', new ReceivedFrame(type, [encodeFrame(type, payload)]));
  expect(sent.filter((type) => type === FRAME.keepAppend)).toHaveLength(1);
});

test('keeps nothing of a dropped relay while the node withholds a file barrier', async () => {
  const relay = Object.assign(new EventEmitter(), { send: () => true, close: () => undefined });
  const deputy = Object.assign(new EventEmitter(), { send: () => true, resume: () => undefined });
  const tree = new RemoteTree(
    { pid: process.pid, pids: [process.pid], channels: [], generation: 1, migrationId: '1' } as never,
    { open: () => Promise.resolve(deputy) } as never,
    { has: () => false },
    { relay: () => relay.removeAllListeners() } as never,
    { remote_timeout_s: 60 },
    {} as never,
  );
  const waits: (() => void)[] = [];
  tree.barriers = () => ({ toGuest: () => new Promise((resolve) => waits.push(resolve)) });
  await tree.connectDeputies(() => false);
  const sendSignal = (): WeakRef<object> => {
    const sender = { code: 0, senderPid: 0, senderUid: 0, value: { low: 0, high: 0 } };
    const message = encodeControl('RelayedSignal', { pid: process.pid, sequence: 1, signal: 1, ...sender });
    const frame = new ReceivedFrame(FRAME.signal, [encodeFrame(FRAME.signal, message)]);
    deputy.emit('frame', frame);
    return new WeakRef(frame);
  };
  const frames: WeakRef<object>[] = [];
  for (let round = 0; round < 3; round++) {
    tree.resume();
    relay.emit('frame', new ReceivedFrame(FRAME.joined, [encodeFrame(FRAME.joined, payload)]));
    frames.push(sendSignal());
    await nextTurn();
    tree.suspend();
  }
  setFlagsFromString('--expose-gc');
  (runInNewContext('gc') as () => void)();
  expect(frames.filter((frame) => frame.deref() !== undefined)).toHaveLength(0);
  expect(waits).toHaveLength(1);
});

describe("a guest's node", () => {
  const frameOf = (type: number): ReceivedFrame => new FrameReader().push(encodeFrame(type, payload))[0]!;
  const newLink = (): EventEmitter & Record<'send' | 'resume' | 'close' | 'forward', jest.Mock> =>
    Object.assign(new EventEmitter(), {
      send: jest.fn(),
      resume: jest.fn(),
      close: jest.fn(),
      forward: jest.fn(() => true),
    });

  test('bounds the frames for a stalled shim, and has them repeated when the shim has caught up', () => {
    const [shim, relay] = [newLink(), newLink()];
    new Guest({} as never, shim as never, () => undefined).attach(relay as never);
    for (let count = 0; count < 100_000; count++) relay.emit('frame', frameOf(FRAME.groupSignal));
    expect(shim.forward.mock.calls.length).toBeLessThan(50_000);
    expect(relay.close).not.toHaveBeenCalled();
    for (const [, onSent] of shim.forward.mock.calls as [unknown, () => void][]) onSent();
    expect(relay.close).toHaveBeenCalled();
  });

  test('keeps no frames during a stalled post-copy, and has them repeated afterward', () => {
    const [shim, relay] = [newLink(), newLink()];
    const guest = new Guest({ postcopySource: 2 } as never, shim as never, () => undefined);
    guest.attach(relay as never);
    for (const type of [FRAME.eof, FRAME.data]) shim.emit('frame', frameOf(type));
    guest.completePostcopy();
    expect(relay.forward).not.toHaveBeenCalled();
    expect(relay.close).toHaveBeenCalled();
  });
});

test.each([
  ['an untainted tree', undefined, 'SIGUSR1'],
  ['a tainted tree', { node: 'n2' }, 'SIGTERM'],
])('delivers a signal for the parent of %s only without a taint', async (_, taint, expected) => {
  const parent = spawn('sleep', ['60']);
  const exited = once(parent, 'exit');
  const table = { byOuterPid: () => ({ pid: parent.pid, outerPid: parent.pid }) };
  const tree = {
    user: 'root',
    record: { pid: process.pid, ppid: parent.pid, taint },
    recordedOuterPid: () => process.pid,
  };
  await new ParentLinks(table as never, NATIVE_DIRECTORY).signalParent(
    tree as never,
    constants.signals.SIGUSR1,
  );
  parent.kill(); // has no effect after an earlier fatal signal
  expect((await exited)[1]).toBe(expected);
});
