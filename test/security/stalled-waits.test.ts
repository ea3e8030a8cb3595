// Tests that a wait which has timed out leaves nothing behind in the agent, although an attacker keeps the awaited
// event from ever happening. Needs no lab.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { ServerBarrier } from '../../agent/migration/sandbox/file-barrier';
import { FileServers } from '../../agent/migration/sandbox/file-servers';
import { scratchDirectory } from '../helpers/scratch';

jest.setTimeout(120_000);
setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

const [ROUNDS, WAITS_PER_ROUND] = [20, 1000];
const MAX_BYTES_PER_WAIT = 50; // a promise with one reaction takes about 100 bytes
const NEVER = new Promise<never>(() => undefined);
const scratch = scratchDirectory();
const keepAlive = setInterval(() => undefined, 1000);

afterAll(() => (clearInterval(keepAlive), scratch.remove()));

async function retainedBytesPerWait(wait: () => Promise<unknown>): Promise<number> {
  const heapAfter = async (rounds: number): Promise<number> => {
    for (let round = 0; round < rounds; round++)
      await Promise.all(Array.from({ length: WAITS_PER_ROUND }, wait));
    await nextTurn();
    collectGarbage();
    return getHeapStatistics().used_heap_size;
  };
  // The worker's heap is shared with earlier test files, and can grow once. A leak shows in both intervals.
  const [start, middle, end] = [await heapAfter(2), await heapAfter(ROUNDS), await heapAfter(ROUNDS)];
  return Math.min(middle - start, end - middle) / (ROUNDS * WAITS_PER_ROUND);
}

test.each([
  ['barrier', Promise.resolve({ target: 2, user: '1000', barrier: new ServerBarrier(() => NEVER) })],
  ['start', NEVER],
])('a signal that has waited for the stuck %s of a file server retains no memory', async (_, server) => {
  const fileServers = new FileServers({ config: { paths: { state: scratch.path } } } as never, () => []);
  fileServers['servers'].set('key', server as never);
  const wait = (): Promise<unknown> => fileServers.passBarriers(2, 1000, 1);
  expect(await retainedBytesPerWait(wait)).toBeLessThan(MAX_BYTES_PER_WAIT);
});
