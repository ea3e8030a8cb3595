// Who may come in. Loopback is open to all users of the machine and to all pages of the browser, so an address alone
// is not enough. No cookie: cookies know no ports, and another user's server would get it by one link.
import { randomBytes, timingSafeEqual } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import { PAGE_KEY, type Keys } from '../wire';

export interface IncomingRequest {
  readonly method: string;
  readonly path: string;
  readonly headers: IncomingHttpHeaders;
  /** The user at the other end of the connection; undefined: not known. */
  readonly uid: number | undefined;
}

/** A status of HTTP, and a sentence. */
export interface Rejection {
  readonly status: number;
  readonly message: string;
}

const INVITATION_TTL_MS = 60_000;

/** Headers of every answer. */
export const HEADERS = {
  'Content-Security-Policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
  'X-Content-Type-Options': 'nosniff',
  'Referrer-Policy': 'no-referrer',
  'Cross-Origin-Opener-Policy': 'same-origin',
  'Cross-Origin-Resource-Policy': 'same-origin',
  'Cache-Control': 'no-store',
};

export class AccessControl {
  readonly #keys: Keys = { page: secret(), server: secret() };
  readonly #host: string;
  #invitation: { readonly token: string; readonly untilMs: number } | undefined;

  /** For connections of the users `uids` to a port of loopback. */
  constructor(
    port: number,
    private readonly uids: readonly number[],
    private readonly now: () => number,
  ) {
    this.#host = `127.0.0.1:${port}`;
  }

  /** A word that opens once, within a minute. The one before opens no more. */
  invite(): string {
    this.#invitation = { token: secret(), untilMs: this.now() + INVITATION_TTL_MS };
    return this.#invitation.token;
  }

  /** The keys for whoever knows the word. */
  redeem(token: string): Keys | undefined {
    const invitation = this.#invitation;
    if (invitation === undefined || !constantTimeEquals(token, invitation.token)) return undefined;
    this.#invitation = undefined;
    return this.now() <= invitation.untilMs ? this.#keys : undefined;
  }

  /** What a server that took over our port cannot know. */
  get proof(): string {
    return this.#keys.server;
  }

  /** Undefined: come in. */
  check(request: IncomingRequest): Rejection | undefined {
    return this.#checkUserAndHost(request) ?? this.#checkOrigin(request) ?? this.#checkKey(request);
  }

  #checkUserAndHost({ uid, headers: { host = '' } }: IncomingRequest): Rejection | undefined {
    if (uid === undefined || !this.uids.includes(uid))
      return { status: 403, message: 'this krgview belongs to another user. Start your own krgview.' };
    // Any name may lead to 127.0.0.1, and localhost to ::1 as well, where another user can listen.
    if (host !== this.#host)
      return { status: 421, message: `unexpected Host header "${host}". Open the URL that krgview prints.` };
    return undefined;
  }

  #checkOrigin({ method, path, headers }: IncomingRequest): Rejection | undefined {
    const { host = '', origin, 'sec-fetch-site': site, 'content-type': type } = headers;
    const crossOrigin = { status: 403, message: 'cross-origin requests are not allowed' };
    if (origin !== undefined && origin !== `http://${host}`) return crossOrigin;
    // A link leads to the page itself from anywhere: there is nothing in it yet.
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

/** What is not for everybody who may open the page. */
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
