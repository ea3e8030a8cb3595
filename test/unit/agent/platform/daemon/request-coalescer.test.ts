// Many who ask the same at once share an answer that is of after their question.
import { setImmediate as turn } from 'node:timers/promises';
import { RequestCoalescer } from '../../../../../agent/platform/daemon/request-coalescer';

test('a hundred questions take two answers, the second of after all but the first', async () => {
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
  expect(await request()).toBe(3); // nothing is kept
});

test('one that fails, fails for those who shared it alone; another question is another matter', async () => {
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
