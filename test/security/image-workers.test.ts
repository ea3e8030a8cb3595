// Tests that an untrusted node cannot make the agent run a worker thread for each of the node's guests at once.
import { EventEmitter } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { prepareImages, type ImageJob } from '../../agent/migration/target/prepare-images';
import { scratchDirectory } from '../helpers/scratch';

jest.mock('node:worker_threads', () => ({ Worker: jest.fn(), isMainThread: true }));

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

test('runs one worker per source node, and none for a migration that is aborted while it waits', async () => {
  const workers: EventEmitter[] = [];
  jest.mocked(Worker).mockImplementation(() => {
    workers.push(
      Object.assign(new EventEmitter(), {
        postMessage: () => undefined,
        terminate: () => Promise.resolve(0),
      }),
    );
    return workers.at(-1) as Worker;
  });
  writeFileSync(join(scratch.path, 'files.img'), Buffer.alloc(1 << 20));
  const job = { plan: { isFromUntrusted: true, directory: scratch.path } } as ImageJob;
  const prepare = (source: number, isAborted = false): Promise<unknown> =>
    prepareImages(job, source, () => isAborted);
  const [first, aborted, second, otherNode] = [prepare(2), prepare(2, true), prepare(2), prepare(3)];
  await expect(aborted).rejects.toThrow('aborted');
  expect(workers).toHaveLength(2);
  for (const [index, worker] of workers.entries()) worker.emit('message', { value: index });
  expect(await Promise.all([first, otherNode])).toEqual([0, 1]);
  await nextTurn();
  expect(workers).toHaveLength(3);
  workers[2]?.emit('message', { value: 2 });
  expect(await second).toBe(2);
});
