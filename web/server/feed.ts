// What a page hears: it asks for whatever is newer than what it has seen, and the answer waits until there is something.
// So nothing old is ever on its way, however slow the line or the page.
import type { ServerResponse } from 'node:http';
import type { FeedMessage } from '../wire';
import type { Watcher } from './watcher';

/** Through a tunnel nothing else tells a quiet cluster from a dead line. */
const HEARTBEAT_MS = 5_000;

/** Resolves with undefined when there is nothing new for long, or nobody waits for it any more. */
export function awaitUpdate(
  seenVersion: number,
  watcher: Watcher,
  response: ServerResponse,
): Promise<FeedMessage | undefined> {
  return new Promise((resolve) => {
    const end = (update?: FeedMessage): void => {
      unsubscribe();
      clearTimeout(timer);
      resolve(update);
    };
    const onChange = (): void => {
      const update = watcher.state.since(seenVersion, Date.now());
      if (update !== undefined) end(update);
    };
    const timer = setTimeout(end, HEARTBEAT_MS);
    const unsubscribe = watcher.listen(onChange);
    response.once('close', () => end());
    onChange();
  });
}
