// Tests request coalescing. Concurrent identical requests share one result, whose computation starts no
// earlier than the requests.
import { setImmediate as turn } from 'node:timers/promises';
import { RequestCoalescer } from '../../../../../agent/platform/daemon/request-coalescer';

test('serves 100 requests with two runs, of which the second starts after the last request', async () => {
  const coalescer = new RequestCoalescer<number>();
  let startedCount = 0;
  let state = 'old';
  const observedStates: string[] = [];
  const request = (): Promise<number> =>
    coalescer.run('list', async () => {
      observedStates.push(state);
      const number = ++startedCount;
      await turn();
      return number;
    });
  const first = request();
  state = 'new';
  const laterRequests = Array.from({ length: 99 }, request);
  expect(await first).toBe(1);
  expect(new Set(await Promise.all(laterRequests))).toEqual(new Set([2]));
  expect(observedStates).toEqual(['old', 'new']);
  expect(await request()).toBe(3); // results are not cached
});

test('fails only the requests that shared the failed run, and keeps different keys separate', async () => {
  const coalescer = new RequestCoalescer<string>();
  const fail = (): Promise<string> => Promise.reject(new Error('no'));
  const requests = [
    coalescer.run('a', fail),
    coalescer.run('a', () => Promise.resolve('yes')),
    coalescer.run('b', fail),
  ];
  expect((await Promise.allSettled(requests)).map(({ status }) => status)).toEqual([
    'rejected',
    'fulfilled',
    'rejected',
  ]);
});
