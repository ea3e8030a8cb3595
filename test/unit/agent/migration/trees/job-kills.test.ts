// Tests how a node tells a kill of a job from the job's exit, and that a kill closes no stream at home.
import { EventEmitter } from 'node:events';
import { describeHomeKill } from '../../../../../agent/checkpoint/jobs/home-kills';
import { Guest } from '../../../../../agent/migration/trees/guest';
import { describeKill } from '../../../../../agent/migration/trees/job-kills';
import { encodeControl } from '../../../../../agent/platform/wire/control';
import { encodeFrame, FRAME, FrameReader } from '../../../../../agent/platform/wire/frames';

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

test.each([
  ['SIGKILL after an OOM kill', KILLED, 6, false, /out-of-memory killer/],
  ['status 137 after an OOM kill', CHILD_KILLED, 6, false, /out-of-memory killer/],
  ['an unknown status after an OOM kill', -1, 6, false, /unknown exit status/],
  ['SIGKILL after a shortage of memory', KILLED, 5, true, /memory was low/],
  ['any other SIGKILL', KILLED, 5, false, /^exit$/],
  ['any other unknown status', -1, 5, true, /^exit$/],
  ['SIGTERM', 15, 6, true, /^exit$/],
  ['status 0', 0, 6, true, /^exit$/],
])('classifies %s for a job that is not a guest', (_, status, oomKills, isMemoryLow, expected) => {
  const samples = [
    { timeMs: 0, oomKills: 5, isMemoryLow },
    { timeMs: 1000, oomKills, isMemoryLow: false },
  ];
  expect(describeHomeKill(status, samples) ?? 'exit').toMatch(expected);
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
