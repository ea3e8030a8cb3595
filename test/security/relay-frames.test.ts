// Tests what a relay does with repeated frames, and with frames that wait for a barrier or for post-copy.
import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { constants } from 'node:os';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Guest } from '../../agent/migration/trees/guest';
import { ParentLinks } from '../../agent/migration/trees/parent-links';
import { RemoteTree } from '../../agent/migration/trees/remote-tree';
import { encodeFrame, FRAME, FrameReader, ReceivedFrame } from '../../agent/platform/wire/frames';
import { encodeControl } from '../../agent/platform/wire/control';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';

const payload = encodeControl('ProcessStatus', { pid: process.pid, waitStatus: 0 });

test('keeps nothing of a dropped relay while a file barrier is stuck', async () => {
  const relay = Object.assign(new EventEmitter(), { send: () => true, close: () => undefined });
  const deputy = Object.assign(new EventEmitter(), { send: () => true, resume: () => undefined });
  const tree = new RemoteTree(
    { pid: process.pid, pids: [process.pid], channels: [], generation: 1, migrationId: '1' } as never,
    { open: () => Promise.resolve(deputy) } as never,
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

test('delivers a signal for the parent of a tree', async () => {
  const parent = spawn('sleep', ['60']);
  const exited = once(parent, 'exit');
  const table = { byOuterPid: () => ({ pid: parent.pid, outerPid: parent.pid }) };
  const tree = {
    user: 'root',
    record: { pid: process.pid, ppid: parent.pid },
    recordedOuterPid: () => process.pid,
  };
  await new ParentLinks(table as never, NATIVE_DIRECTORY).signalParent(
    tree as never,
    constants.signals.SIGUSR1,
  );
  parent.kill(); // has no effect after an earlier fatal signal
  expect((await exited)[1]).toBe('SIGUSR1');
});
