// Tests the encoding of the control messages between the agent and the C programs.
import { decodeControl, encodeControl } from '../../../../../agent/platform/wire/control';

test.each([undefined, null, NaN, -1, 0.5, 2 ** 32, '1000'])('does not encode %p as a user ID', (uid) => {
  const user = { uid: uid as number, gid: 1 };
  const listen = { transport: { token: Buffer.alloc(32) }, user };
  expect(() => encodeControl('NetproxyListen', listen)).toThrow('User.uid');
});

test('does not decode a missing user ID as 0', () => {
  const onlyGid = Buffer.of(2 << 3, 1);
  expect(() => decodeControl('User', onlyGid)).toThrow('uid');
});

test('rejects a string that C would truncate', () => {
  expect(() => encodeControl('SavedMemory', { pid: 1, path: '/home\0/job' })).toThrow('SavedMemory.path');
});

test('preserves a file name that is not UTF-8', () => {
  const message = { reason: '/caf\udce9' };
  const payload = encodeControl('Failure', message);
  expect(payload.at(-1)).toBe(0xe9);
  expect(decodeControl('Failure', payload)).toEqual(message);
});

test('stops at the limit inside a packed list, before the whole list is in memory', () => {
  const ids = Buffer.alloc(100, 1);
  const request = encodeControl('SignalRequest', {
    uid: 1,
    gid: 1,
    kind: 'TARGET_GROUP',
    signal: 9,
    sender: 0,
  });
  const withIds = (bytes: Buffer): Buffer => Buffer.concat([request, Buffer.of(0x22, bytes.length), bytes]);
  expect(decodeControl('SignalRequest', withIds(ids), 200).ids).toEqual([...ids]);
  const truncated = withIds(Buffer.concat([ids, Buffer.of(0x80)]));
  expect(() => decodeControl('SignalRequest', truncated, 50)).toThrow('too many fields');
});
