// Tests how long krgview's server stays subscribed to the agent's updates.
import { ok } from '../../../../proto/errors';
import { Watcher } from '../../../../web/server/watcher';

afterEach(() => jest.useRealTimers());

test('stays subscribed while a page keeps polling, and for some seconds afterwards', () => {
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
    // The server unsubscribes twice: when the response is sent, and when the connection closes.
    unsubscribe();
  }
  expect(aborted).toHaveLength(0);
  jest.advanceTimersByTime(11_000);
  expect(aborted).toHaveLength(1);
});
