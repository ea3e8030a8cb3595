// For how long krgview listens to the agent.
import { ok } from '../../../../proto/errors';
import { Watcher } from '../../../../web/server/watcher';

afterEach(() => jest.useRealTimers());

test('it listens for as long as a page asks again and again, and some seconds more', () => {
  jest.useFakeTimers();
  const aborted: unknown[] = [];
  const watch = (_listener: unknown, stop: AbortSignal): Promise<ReturnType<typeof ok<undefined>>> =>
    new Promise((resolve) =>
      stop.addEventListener('abort', () => {
        aborted.push(1);
        resolve(ok(undefined));
      }),
    );
  const watcher = new Watcher({ watch } as never);
  for (let poll = 0; poll < 20; poll += 1) {
    const unsubscribe = watcher.listen(() => undefined);
    jest.advanceTimersByTime(5_000);
    unsubscribe();
    unsubscribe(); // the answer was sent, and its connection closed
  }
  expect(aborted).toHaveLength(0);
  jest.advanceTimersByTime(11_000);
  expect(aborted).toHaveLength(1);
});
