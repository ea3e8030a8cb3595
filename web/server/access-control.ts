// Authentication and cross-origin checks for krgview's HTTP server (view-server.ts).
//
// Listening on loopback is not enough protection, because every user of the machine and every web page in the
// browser can reach a loopback port. Each request is therefore checked for the connecting user and for the
// Host and Origin headers. Queries and actions also need a session key, which is sent in a header rather than
// a cookie: cookies are not restricted by port, so a single link to another user's local server would leak
// the cookie.
//
// Another user may have held the port earlier, and have left a service worker or a cached page in the browser. Those
// belong to an origin, and would receive the token in the URL. Each run therefore has a random host name.
import { randomBytes, timingSafeEqual } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import { PAGE_KEY, type Keys } from '../wire';

export interface IncomingRequest {
  readonly method: string;
  readonly path: string;
  readonly headers: IncomingHttpHeaders;
  /** The UID that owns the client end of the connection; undefined if unknown. */
  readonly uid: number | undefined;
}

/** The HTTP status and the error message for a rejected request. */
export interface Rejection {
  readonly status: number;
  readonly message: string;
}

const INVITATION_TTL_MS = 60_000;

/** The security headers of every response. */
export const HEADERS = {
  'Content-Security-Policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
  'X-Content-Type-Options': 'nosniff',
  'Referrer-Policy': 'no-referrer',
  'Cross-Origin-Opener-Policy': 'same-origin',
  'Cross-Origin-Resource-Policy': 'same-origin',
  'Cache-Control': 'no-store',
};

/** Issues one-time tokens, exchanges them for session keys, and decides whether to serve a request. */
export class AccessControl {
  readonly #keys: Keys = { page: secret(), server: secret() };
  /** The host name and port for the URL. Browsers resolve names below `localhost` without DNS (RFC 6761). */
  readonly host: string;
  readonly #literalHost: string;
  #invitation: { readonly token: string; readonly untilMs: number } | undefined;

  /** Accepts connections to the loopback port `port` from the users in `uids`. */
  constructor(
    port: number,
    private readonly uids: readonly number[],
    private readonly now: () => number,
  ) {
    this.host = `${randomBytes(8).toString('hex')}.localhost:${port}`;
    this.#literalHost = `127.0.0.1:${port}`;
  }

  /** Returns a new token that can be redeemed once, within a minute. Invalidates the previous token. */
  invite(): string {
    this.#invitation = { token: secret(), untilMs: this.now() + INVITATION_TTL_MS };
    return this.#invitation.token;
  }

  /** Exchanges a token for the session keys. Returns undefined if the token is wrong, used or expired. */
  redeem(token: string): Keys | undefined {
    const invitation = this.#invitation;
    if (invitation === undefined || !constantTimeEquals(token, invitation.token)) return undefined;
    this.#invitation = undefined;
    return this.now() <= invitation.untilMs ? this.#keys : undefined;
  }

  /**
   * The key that authenticates this server to the page. A program that takes over the port cannot know the
   * key.
   */
  get proof(): string {
    return this.#keys.server;
  }

  /** Returns the reason to reject the request, or undefined if the request is allowed. */
  check(request: IncomingRequest): Rejection | undefined {
    return this.#checkUserAndHost(request) ?? this.#checkOrigin(request) ?? this.#checkKey(request);
  }

  #checkUserAndHost({ uid, headers: { host = '' } }: IncomingRequest): Rejection | undefined {
    if (uid === undefined || !this.uids.includes(uid))
      return { status: 403, message: 'this krgview belongs to another user. Start your own krgview.' };
    // Any other DNS name could resolve to a loopback address (DNS rebinding).
    if (host !== this.host && host !== this.#literalHost)
      return { status: 421, message: `unexpected Host header "${host}". Open the URL that krgview prints.` };
    return undefined;
  }

  #checkOrigin({ method, path, headers }: IncomingRequest): Rejection | undefined {
    const { host = '', origin, 'sec-fetch-site': site, 'content-type': type } = headers;
    const crossOrigin = { status: 403, message: 'cross-origin requests are not allowed' };
    if (origin !== undefined && origin !== `http://${host}`) return crossOrigin;
    // Any site may link to the page itself, because the static HTML contains no data.
    const isLink = method === 'GET' && path === '/';
    if (site !== undefined && site !== 'same-origin' && !isLink) return crossOrigin;
    if (method === 'POST' && (origin === undefined || type !== 'application/json')) return crossOrigin;
    return undefined;
  }

  #checkKey({ path, headers }: IncomingRequest): Rejection | undefined {
    if (!needsKey(path)) return undefined;
    const key = headers[PAGE_KEY];
    if (typeof key === 'string' && constantTimeEquals(key, this.#keys.page)) return undefined;
    return { status: 401, message: 'not authenticated. Open the URL that krgview prints.' };
  }
}

/** Returns whether a path requires the session key. Queries and actions do; the static files do not. */
export function needsKey(path: string): boolean {
  return path.startsWith('/api/') || path.startsWith('/do/');
}

function secret(): string {
  return randomBytes(24).toString('base64url');
}

function constantTimeEquals(a: string, b: string): boolean {
  const [left, right] = [Buffer.from(a), Buffer.from(b)];
  return left.length === right.length && timingSafeEqual(left, right);
}
