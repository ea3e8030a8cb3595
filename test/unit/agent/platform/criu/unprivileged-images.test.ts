// Tests the preparation of CRIU's images for a restore without root privileges. Only root can apply or remove
// some of the thread attributes in the images.
import { Writer } from 'protobufjs/minimal';
import { withFullBoundingSet, withGroups } from '../../../../../agent/platform/criu/unprivileged-images';
import { privilegedSchedulingIn } from '../../../../../agent/platform/criu/thread-scheduling';
import { bytesIn, entriesOf, fieldsOf, imageOf } from '../../../../../agent/platform/criu/image-format';

// Builds a core image. The thread_core_entry has a nice value, a scheduling policy and a priority, and the
// creds contain 32-bit halves of two capability sets.
function core(nice: number, policy: number, oomScore = 0): Buffer {
  const creds = Writer.create().uint32(80).uint32(1).uint32(96).uint32(0xfeffffff).uint32(96).uint32(0x1ff);
  const thread = Writer.create().uint32(24).sint32(nice).uint32(32).uint32(policy).uint32(40).uint32(7);
  thread.uint32(82).bytes(creds.finish());
  const message = Writer.create().uint32(26).bytes(Writer.create().uint32(112).int32(oomScore).finish());
  return imageOf(Buffer.alloc(8), [
    { message: Buffer.from(message.uint32(42).bytes(thread.finish()).finish()), raw: Buffer.alloc(0) },
  ]);
}

test('reports all scheduling attributes if any of them requires root, and nothing otherwise', () => {
  // The nice value, the real-time priority and the policy are fields 19, 40 and 41 of a stat file.
  const stat = (nice: number, policy: number): string =>
    `7 (a) b) S ${'0 '.repeat(15)}${nice} ${'0 '.repeat(20)}7 ${policy} 0\n`;
  expect(privilegedSchedulingIn(stat(0, 0), 0)).toBeUndefined();
  expect(privilegedSchedulingIn(stat(19, 5), 200)).toBeUndefined(); // SCHED_IDLE
  expect(privilegedSchedulingIn(stat(-5, 0), 0)).toEqual({ nice: -5, policy: 0, priority: 7, oomScore: 0 });
  expect(privilegedSchedulingIn(stat(0, 1), 0)).toEqual({ nice: 0, policy: 1, priority: 7, oomScore: 0 }); // SCHED_FIFO
  expect(privilegedSchedulingIn(stat(3, 3), -500)).toEqual({
    nice: 3,
    policy: 3,
    priority: 7,
    oomScore: -500,
  });
});

test('removes supplementary groups that the user has left', () => {
  const creds = Writer.create().uint32(8).uint32(7).uint32(112).uint32(50).uint32(112).uint32(60).finish();
  const thread = Writer.create().uint32(82).bytes(creds).finish();
  const message = Buffer.from(Writer.create().uint32(42).bytes(thread).finish());
  const image = imageOf(Buffer.alloc(8), [{ message, raw: Buffer.alloc(0) }]);
  expect(withGroups(image, [50, 60, 70])).toBe(image);
  const [entry] = entriesOf(withGroups(image, [60]));
  const remainingCreds = bytesIn(bytesIn(entry?.message ?? Buffer.alloc(0), 5) ?? Buffer.alloc(0), 10);
  expect(fieldsOf(remainingCreds ?? Buffer.alloc(0)).map(({ number, value }) => [number, value])).toEqual([
    [1, 7n],
    [14, 60n],
  ]);
});

test('sets the full bounding set and changes nothing else', () => {
  const [entry] = entriesOf(withFullBoundingSet(core(0, 0)));
  const creds = bytesIn(bytesIn(entry?.message ?? Buffer.alloc(0), 5) ?? Buffer.alloc(0), 10);
  expect(fieldsOf(creds ?? Buffer.alloc(0)).map(({ number, value }) => [number, value])).toEqual([
    [10, 1n],
    [12, 0xffffffffn],
    [12, 0xffffffffn],
  ]);
});
