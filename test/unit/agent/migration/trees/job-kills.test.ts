// Tests how a remote node tells a kill of a job from the job's exit, and that a kill closes no stream at home.
import { EventEmitter } from 'node:events';
import { Guest } from '../../../../../agent/migration/trees/guest';
import { describeKill } from '../../../../../agent/migration/trees/job-kills';
import { encodeControl } from '../../../../../agent/platform/native/control';
import { encodeFrame, FRAME, FrameReader } from '../../../../../agent/platform/native/frames';

const KILLED = 9;
const CHILD_KILLED = 137 << 8;

test.each([
  ['SIGKILL after an OOM kill', KILLED, false, 6, /out-of-memory/],
  ['SIGKILL after an OOM kill at home', KILLED, true, 6, /out-of-memory/],
  ['status 137 after an OOM kill', CHILD_KILLED, false, 6, /out-of-memory/],
  ['any other SIGKILL', KILLED, false, 5, /did not come through/],
  ['any other SIGKILL at home', KILLED, true, 5, /^exit$/],
  ['status 137 without an OOM kill', CHILD_KILLED, false, 5, /^exit$/],
  ['SIGTERM after an OOM kill', 15, false, 6, /^exit$/],
  ['status 9 after an OOM kill', 9 << 8, false, 6, /^exit$/],
])('classifies %s', (_, status, isAtHome, oomKills, expected) => {
  expect(describeKill(status, { oomKillsBefore: 5 }, isAtHome, oomKills) ?? 'exit').toMatch(expected);
});

describe("a job's EOF", () => {
  const emit = (link: EventEmitter, type: number, payload: Buffer = Buffer.alloc(16)): boolean =>
    link.emit('frame', new FrameReader().push(encodeFrame(type, payload))[0]);
  const newLink = (): EventEmitter & { forward: jest.Mock } =>
    Object.assign(new EventEmitter(), {
      send: jest.fn(),
      resume: jest.fn(),
      close: jest.fn(),
      forward: jest.fn(() => true),
    });

  // Returns the number of frames that reach the home node.
  function closeStream(isRootRunning: boolean, waitStatus?: number): number {
    const [shim, relay] = [newLink(), newLink()];
    new Guest({ pid: 70_000 } as never, shim as never, () => undefined, {
      isRootRunning: () => isRootRunning,
      describeKill: (record, status) => describeKill(status, record, false),
    }).attach(relay as never);
    emit(relay, FRAME.lease);
    emit(shim, FRAME.eof);
    if (waitStatus !== undefined)
      emit(shim, FRAME.status, encodeControl('ProcessStatus', { pid: 70_000, waitStatus }));
    return relay.forward.mock.calls.length;
  }

  test('passes while the root runs', () => expect(closeStream(true)).toBe(1));
  test('waits while the root exits', () => expect(closeStream(false)).toBe(0));
  test('passes after an exit', () => expect(closeStream(false, 0)).toBe(1));
  test('is dropped after a kill', () => expect(closeStream(false, KILLED)).toBe(0));
});
