// What the tasks of one user may have in an agent's memory.
import { appendChunk } from '../../../../../agent/migration/tasks/chunk-buffer';
import { TaskMemoryQuota } from '../../../../../agent/migration/tasks/task-memory';
import { ChunkReader } from '../../../../../agent/migration/tasks/task-messages';
import type { TaskChunk__Output } from '../../../../../proto';

const chunk = (bytes: number, more: boolean): TaskChunk__Output =>
  ({ kind: 'state', data: Buffer.alloc(bytes), more, start: null }) as TaskChunk__Output;

test('a user has one share for all his calls, and others have theirs', () => {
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
  expect([memory.freeBytesFor(1000), memory.freeBytesFor(1001)]).toEqual([40, fullQuota]);
  reader.push(chunk(40, false));
  expect(onMessage).toHaveBeenCalledTimes(1);
  reader.push(chunk(60, true));
  expect(() => reader.push(chunk(41, true))).toThrow(/^the user's tasks exceed the limit of \d+ MiB/);
  reader.push(chunk(1, false));
  expect([reader.bufferedBytes, onMessage.mock.calls.length]).toEqual([0, 1]); // nobody keeps what he has sent
  memory.remove(holder);
  expect(memory.freeBytesFor(1000)).toBe(100);
});

test('what comes in single bytes, or in none, takes no more memory than its bytes', () => {
  const chunks: Buffer[] = [];
  for (let count = 0; count < 100_000; count++) {
    appendChunk(chunks, Buffer.from([count]));
    appendChunk(chunks, Buffer.alloc(0));
  }
  expect(chunks.length).toBeLessThan(20);
  expect(Buffer.concat(chunks)).toEqual(Buffer.from(Array.from({ length: 100_000 }, (_, index) => index)));
});
