// Tests the per-user quota on the agent's memory that buffers the data of tasks (JavaScript programs that
// migrate without CRIU).
import { appendChunk } from '../../../../../agent/migration/tasks/chunk-buffer';
import { TaskMemoryQuota } from '../../../../../agent/migration/tasks/task-memory';
import { ChunkReader } from '../../../../../agent/migration/tasks/task-messages';
import type { TaskChunk__Output } from '../../../../../proto';

const chunk = (bytes: number, more: boolean): TaskChunk__Output =>
  ({ kind: 'state', data: Buffer.alloc(bytes), more, start: null }) as TaskChunk__Output;

test('shares one quota among all calls of a user', () => {
  const memory = new TaskMemoryQuota();
  const fullQuota = memory.freeBytesFor(1000);
  memory.add({ uid: 1000, bufferedBytes: fullQuota - 100 });
  const onMessage = jest.fn();
  const reader = new ChunkReader(onMessage, () => memory.freeBytesFor(1000));
  const holder = {
    uid: 1000,
    get bufferedBytes() {
      return reader.bufferedBytes;
    },
  };
  memory.add(holder);
  reader.push(chunk(60, true));
  expect(memory.freeBytesFor(1000)).toBe(40);
  reader.push(chunk(40, false));
  expect(onMessage).toHaveBeenCalledTimes(1);
  reader.push(chunk(60, true));
  expect(() => reader.push(chunk(41, true))).toThrow(/^the user's tasks exceed the limit of \d+ MiB/);
  reader.push(chunk(1, false));
  // the rejected message is discarded
  expect([reader.bufferedBytes, onMessage.mock.calls.length]).toEqual([0, 1]);
  memory.remove(holder);
  expect(memory.freeBytesFor(1000)).toBe(100);
});

test('limits all users together, but leaves a small quota to each', () => {
  const memory = new TaskMemoryQuota();
  const fullQuota = memory.freeBytesFor(1000);
  const shares = [1000, 1001, 1002, 1003].map((uid) => {
    const bufferedBytes = memory.freeBytesFor(uid);
    memory.add({ uid, bufferedBytes });
    return bufferedBytes / fullQuota;
  });
  expect(shares).toEqual([1, 1 / 4, 1 / 32, 1 / 32]);
});

test('merges single-byte and empty chunks to limit the memory overhead', () => {
  const chunks: Buffer[] = [];
  for (let count = 0; count < 100_000; count++) {
    appendChunk(chunks, Buffer.from([count]));
    appendChunk(chunks, Buffer.alloc(0));
  }
  expect(chunks.length).toBeLessThan(20);
  expect(Buffer.concat(chunks)).toEqual(Buffer.from(Array.from({ length: 100_000 }, (_, index) => index)));
});
