// Tests that the buffers of a task's messages stay small, and count toward the quota only once. Needs no lab.
import { HomeTask } from '../../agent/migration/tasks/home-task';
import { TaskHost } from '../../agent/migration/tasks/task-host';
import { TaskMemoryQuota } from '../../agent/migration/tasks/task-memory';
import { ChunkReader, ChunkWriter } from '../../agent/migration/tasks/task-messages';

test('refuses a bundle whose hash would stall the agent', () => {
  const send = jest.fn();
  const host = new TaskHost(
    { admit: () => undefined, recordArrival: () => undefined },
    new TaskMemoryQuota(),
  );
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
