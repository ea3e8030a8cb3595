// How the page speaks with its server. The secret stands behind `#` in the address, which browsers send nobody; it is
// changed for keys that stay in this tab and go as a header.
import { PAGE_KEY, SERVER_KEY, type Reply, type DrainProgress, type FeedMessage, type Keys } from '../wire';

/** `stranger`: no keys; `ended`: the server they were for is there no more. */
export type ConnectionState = 'asking' | 'live' | 'lost' | 'ended' | 'stranger';

const STORAGE_KEY = 'krg';
const RETRY_DELAY_MS = 1_000;
const FEED_TIMEOUT_MS = 15_000; // three times as long as an answer waits for news
const HIDDEN_DISCONNECT_MS = 20_000;

class ServerGoneError extends Error {}

let keys: Keys | undefined;

/** Finds the keys, or gets them for the word in the address. */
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

/** Resolves when another address is opened in this tab: what differs behind `#` loads no page. */
export function nextHashChange(): Promise<unknown> {
  return new Promise((resolve) => addEventListener('hashchange', resolve, { once: true }));
}

async function call(path: string, init: RequestInit = {}): Promise<Response> {
  const headers = { [PAGE_KEY]: keys?.page ?? '', 'Content-Type': 'application/json' };
  const response = await fetch(path, { ...init, headers });
  // Another one may have taken over the port of a server that has ended: it cannot know this.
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

export function query<T>(name: string, params: Readonly<Record<string, number>> = {}): Promise<Reply<T>> {
  const search = new URLSearchParams(Object.entries(params).map(([key, value]) => [key, String(value)]));
  return parseReply(call(`/api/${name}?${search}`));
}

export function perform<T = object>(name: string, body: object): Promise<Reply<T>> {
  return parseReply(call(`/do/${name}`, { method: 'POST', body: JSON.stringify(body) }));
}

/** Empties a node; it stops when `signal` says so. Resolves when nothing more happens. */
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

/** Listens until the server has ended; a page that nobody sees costs nothing. */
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
      // The page never loads itself again: who knows who would answer.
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
      if (message.version === undefined) continue; // nothing is new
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
