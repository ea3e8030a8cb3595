// The HTTP client with which krgview's page talks to the krgview server (web/server/view-server.ts).
//
// The URL that krgview prints has a one-time token in the fragment (after `#`), which browsers never send
// over the network. The page exchanges the token for two session keys, and stores the keys in the tab's
// sessionStorage. Each later request proves the page's identity with the page key, and each reply proves the
// server's identity with the server key.
import { PAGE_KEY, SERVER_KEY, type Reply, type DrainProgress, type FeedMessage, type Keys } from '../wire';

/**
 * The state of the page's connection to the krgview server:
 * - `asking`: connecting for the first time
 * - `live`: the feed (the server's long-polled stream of cluster updates) is responding
 * - `lost`: the feed failed, and the page is retrying
 * - `ended`: the server that issued the session keys has exited
 * - `unauthenticated`: the page has no session keys
 */
export type ConnectionState = 'asking' | 'live' | 'lost' | 'ended' | 'unauthenticated';

const STORAGE_KEY = 'krg';
const RETRY_DELAY_MS = 1_000;
const FEED_TIMEOUT_MS = 15_000; // three times the server's long-poll timeout (HEARTBEAT_MS)
const HIDDEN_DISCONNECT_MS = 20_000;

class ServerGoneError extends Error {}

let keys: Keys | undefined;

/**
 * Exchanges the token in the URL for session keys, or loads stored keys. Returns whether the page has keys.
 */
export async function authenticate(): Promise<boolean> {
  const word = location.hash.slice(1);
  if (word !== '') {
    history.replaceState(null, '', '/');
    const headers = { 'Content-Type': 'application/json' };
    const response = await fetch('/enter', { method: 'POST', headers, body: JSON.stringify({ word }) });
    if (response.ok) sessionStorage.setItem(STORAGE_KEY, await response.text());
  }
  const stored = sessionStorage.getItem(STORAGE_KEY);
  if (stored !== null) keys = JSON.parse(stored) as Keys;
  return keys !== undefined;
}

/**
 * Resolves when the user opens a new krgview URL in this tab. The new URL differs only in the fragment, so
 * the browser does not reload the page.
 */
export function nextHashChange(): Promise<unknown> {
  return new Promise((resolve) => addEventListener('hashchange', resolve, { once: true }));
}

async function call(path: string, init: RequestInit = {}): Promise<Response> {
  const headers = { [PAGE_KEY]: keys?.page ?? '', 'Content-Type': 'application/json' };
  const response = await fetch(path, { ...init, headers });
  // Another program may have taken over the port after krgview exited, but cannot know the server key.
  if (response.status === 401 || response.headers.get(SERVER_KEY) !== keys?.server)
    throw new ServerGoneError();
  return response;
}

async function parseReply<T>(pending: Promise<Response>): Promise<Reply<T>> {
  try {
    const response = await pending;
    if (response.ok) return (await response.json()) as Reply<T>;
    return { ok: false, message: await response.text() };
  } catch (error) {
    const message =
      error instanceof ServerGoneError
        ? 'krgview has exited'
        : 'krgview is not responding. Check that it is still running.';
    return { ok: false, message };
  }
}

/** Calls GET /api/`name` (see web/server/queries.ts). Reports failures in the reply and never rejects. */
export function query<T>(name: string, params: Readonly<Record<string, number>> = {}): Promise<Reply<T>> {
  const search = new URLSearchParams(Object.entries(params).map(([key, value]) => [key, String(value)]));
  return parseReply(call(`/api/${name}?${search}`));
}

/** Calls POST /do/`name` (see web/server/actions.ts). Reports failures in the reply and never rejects. */
export function perform<T = object>(name: string, body: object): Promise<Reply<T>> {
  return parseReply(call(`/do/${name}`, { method: 'POST', body: JSON.stringify(body) }));
}

/**
 * Drains a node (migrates its processes to other nodes), and calls `onMessage` for each progress event.
 * Aborting `signal` stops the drain. Resolves when the drain has finished, failed or been stopped.
 */
export async function drain(
  node: string,
  onMessage: (event: DrainProgress) => void,
  signal: AbortSignal,
): Promise<void> {
  try {
    const body = JSON.stringify({ node });
    const response = await call('/do/empty', { method: 'POST', body, signal });
    for await (const line of linesOf(response)) onMessage(JSON.parse(line) as DrainProgress);
  } catch {
    if (!signal.aborted)
      onMessage({
        treeCount: 0,
        pid: 0,
        comm: '',
        target: '',
        reason: '',
        refused: 'krgview is not responding',
      });
  }
}

/**
 * Long-polls the feed of cluster updates, and retries after errors. Resolves when the server has exited.
 * Polling pauses once the tab has been hidden for HIDDEN_DISCONNECT_MS, so that a background tab causes no
 * load.
 */
export async function followFeed(
  onMessage: (message: FeedMessage) => void,
  onStateChange: (state: ConnectionState) => void,
): Promise<void> {
  for (;;) {
    if (document.hidden) await untilVisible();
    const stop = new AbortController();
    const cleanUp = abortWhenHidden(stop);
    try {
      await pollFeed(onMessage, () => onStateChange('live'), stop);
    } catch (error) {
      // Never reload the page automatically: another user's program may now be listening on the port.
      if (error instanceof ServerGoneError) return onStateChange('ended');
      if (!document.hidden) onStateChange('lost');
    } finally {
      cleanUp();
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_DELAY_MS));
  }
}

async function pollFeed(
  onMessage: (message: FeedMessage) => void,
  onLive: () => void,
  stop: AbortController,
): Promise<never> {
  let seenVersion = 0;
  for (;;) {
    const timeout = setTimeout(() => stop.abort(), FEED_TIMEOUT_MS);
    try {
      const response = await call(`/api/feed?seen=${seenVersion}`, { signal: stop.signal });
      const message = (await response.json()) as Partial<FeedMessage>;
      onLive();
      if (message.version === undefined) continue; // a heartbeat without changes
      seenVersion = message.version;
      onMessage(message as FeedMessage);
    } finally {
      clearTimeout(timeout);
    }
  }
}

async function* linesOf({ body }: Response): AsyncGenerator<string> {
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (;;) {
    const { done, value = '' } = (await reader?.read()) ?? { done: true };
    if (done) return;
    const lines = (rest + value).split('\n');
    rest = lines.pop() ?? '';
    yield* lines;
  }
}

function abortWhenHidden(stop: AbortController): () => void {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const onVisibilityChange = (): void => {
    clearTimeout(timer);
    if (document.hidden) timer = setTimeout(() => stop.abort(), HIDDEN_DISCONNECT_MS);
  };
  document.addEventListener('visibilitychange', onVisibilityChange);
  return () => {
    clearTimeout(timer);
    document.removeEventListener('visibilitychange', onVisibilityChange);
  };
}

function untilVisible(): Promise<void> {
  return new Promise((resolve) => {
    const onVisibilityChange = (): void => {
      if (document.hidden) return;
      document.removeEventListener('visibilitychange', onVisibilityChange);
      resolve();
    };
    document.addEventListener('visibilitychange', onVisibilityChange);
  });
}
