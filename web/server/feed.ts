// The long-polling feed that keeps krgview's page up to date (GET /api/feed). The page requests everything
// newer than the last version that it has seen, and the server delays the response until there is a change.
// Stale updates therefore never queue up, however slow the connection or the browser is.
import type { ServerResponse } from 'node:http';
import type { FeedMessage } from '../wire';
import type { Watcher } from './watcher';

/**
 * The server sends an empty response after this time. Through an SSH tunnel, the page has no other way to
 * distinguish a quiet cluster from a dead connection.
 */
const HEARTBEAT_MS = 5_000;

/**
 * Resolves with the changes after `seenVersion` as soon as there are any. Resolves with undefined after
 * HEARTBEAT_MS without a change, or when the client disconnects.
 */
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
