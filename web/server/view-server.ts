// krgview's HTTP server. Serves the page's static files, the feed of cluster updates, queries (/api/) and
// actions (/do/) to a single user. Listens only on loopback; access-control.ts checks every request.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { object, parse, string, ValiError } from 'valibot';
import { SERVER_KEY } from '../wire';
import type { ViewAgent } from '../view-agent';
import { ACTIONS, drain } from './actions';
import { connectionOwner } from './connection-owner';
import { AccessControl, HEADERS, needsKey, type Rejection } from './access-control';
import { awaitUpdate } from './feed';
import { QUERIES } from './queries';
import { Watcher } from './watcher';

const MAX_BODY_LENGTH = 10_000;
const MAX_FOREIGN_CONNECTIONS = 16;
const NO_IPV6_CODES = ['EADDRNOTAVAIL', 'EAFNOSUPPORT'];
const Invitation = object({ word: string() });
const FILES: Readonly<Record<string, readonly [string, string]>> = {
  '/': ['index.html', 'text/html; charset=utf-8'],
  '/page.js': ['page.js', 'text/javascript; charset=utf-8'],
  '/page.css': ['page.css', 'text/css; charset=utf-8'],
};

export interface ViewOptions {
  /** The directory that contains index.html, page.js and page.css. */
  readonly files: string;
  /** The mount point of the cluster-wide /proc, which is next to the agent's socket. */
  readonly proc: string;
  /** The users whose browsers may connect. */
  readonly uids: readonly number[];
  /** 0, the default, selects any free port. */
  readonly port?: number;
}

export class ViewServer {
  readonly #watcher: Watcher;
  readonly #owners = new WeakMap<Socket, Promise<number | undefined>>();
  readonly #server = this.#createServer();
  readonly #ipv6Server = this.#createServer();
  #accessControl: AccessControl | undefined;
  #foreignConnections = 0;

  constructor(
    private readonly agent: ViewAgent,
    private readonly options: ViewOptions,
  ) {
    this.#watcher = new Watcher(agent);
  }

  #createServer(): Server {
    return createServer((request, response) => {
      this.#handleRequest(request, response).catch((error: unknown) => fail(response, error));
    }).on('connection', (socket) => void this.#onConnection(socket));
  }

  /**
   * Starts listening on both loopback addresses, because a browser may resolve the URL's host name to either. Rejects
   * if the port is in use on one of them.
   */
  async listen(): Promise<void> {
    await once(this.#server.listen(this.options.port ?? 0, '127.0.0.1'), 'listening');
    try {
      await once(this.#ipv6Server.listen(this.port, '::1'), 'listening');
    } catch (error) {
      if (!NO_IPV6_CODES.includes((error as NodeJS.ErrnoException).code ?? '')) {
        this.close();
        throw error;
      }
    }
    this.#accessControl = new AccessControl(this.port, this.options.uids, Date.now);
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** Returns a single-use URL for opening the page, valid for one minute. Invalidates the previous URL. */
  invite(): string {
    if (this.#accessControl === undefined) throw new Error('invite() was called before listen()');
    return `http://${this.#accessControl.host}/#${this.#accessControl.invite()}`;
  }

  close(): void {
    this.#watcher.close();
    for (const server of [this.#server, this.#ipv6Server]) server.close().closeAllConnections();
  }

  // Identifies the user of a new connection. A few connections from other users stay open so that they
  // receive an error message. Any further ones are reset, so that another user cannot stall the server with
  // thousands of connections.
  async #onConnection(socket: Socket): Promise<void> {
    const input = ownerOf(socket);
    this.#owners.set(socket, input);
    const owner = await input;
    if (socket.destroyed || (owner !== undefined && this.options.uids.includes(owner))) return;
    if (this.#foreignConnections >= MAX_FOREIGN_CONNECTIONS) return void socket.resetAndDestroy();
    this.#foreignConnections += 1;
    socket.once('close', () => (this.#foreignConnections -= 1));
  }

  async #handleRequest(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const accessControl = this.#accessControl;
    const { method = '', url = '/', headers } = request;
    const { pathname: path, searchParams } = new URL(url, 'http://krgview');
    for (const [name, value] of Object.entries(HEADERS)) response.setHeader(name, value);
    const uid = await this.#owners.get(request.socket);
    const rejection = accessControl?.check({ method, path, headers, uid });
    if (accessControl === undefined || rejection !== undefined) return sendRejection(response, rejection);
    if (needsKey(path)) response.setHeader(SERVER_KEY, accessControl.proof);
    if (method === 'POST') return this.#handlePost(accessControl, path, await readBody(request), response);
    if (method !== 'GET')
      return sendRejection(response, { status: 405, message: `method ${method} is not allowed` });
    return this.#handleGet(path, searchParams, response);
  }

  async #handleGet(path: string, input: URLSearchParams, response: ServerResponse): Promise<void> {
    if (path === '/api/feed')
      return send(response, (await awaitUpdate(Number(input.get('seen')), this.#watcher, response)) ?? {});
    const handler = lookUpRoute(QUERIES, path, '/api/');
    if (handler !== undefined) return send(response, await handler(this.agent, input, this.options.proc));
    const file = lookUpRoute(FILES, path, '');
    if (file === undefined) return sendRejection(response, { status: 404, message: `not found: ${path}` });
    const [name, type] = file;
    return write(response, readFileSync(join(this.options.files, name)), type);
  }

  async #handlePost(
    accessControl: AccessControl,
    path: string,
    input: unknown,
    response: ServerResponse,
  ): Promise<void> {
    if (path === '/enter') return redeemInvitation(accessControl, input, response);
    if (path === '/do/empty') return this.#drain(input, response);
    const handler = lookUpRoute(ACTIONS, path, '/do/');
    if (handler === undefined) return sendRejection(response, { status: 404, message: `not found: ${path}` });
    return send(response, await handler(this.agent, input));
  }

  /**
   * Streams the progress of a drain as one JSON line per event. The drain stops when the page closes the
   * connection, just as Ctrl-C stops `krgadm nodes expel`.
   */
  async #drain(input: unknown, response: ServerResponse): Promise<void> {
    const stop = new AbortController();
    response.on('close', () => stop.abort());
    await drain(this.agent, input, (event) => void response.write(`${JSON.stringify(event)}\n`), stop.signal);
    response.end();
  }
}

function redeemInvitation(accessControl: AccessControl, input: unknown, response: ServerResponse): void {
  const keys = accessControl.redeem(parse(Invitation, input).word);
  if (keys !== undefined) return send(response, keys);
  return sendRejection(response, {
    status: 401,
    message: 'this URL has already been used or has expired',
  });
}

function lookUpRoute<T>(table: Readonly<Record<string, T>>, path: string, prefix: string): T | undefined {
  const name = path.slice(prefix.length);
  return path.startsWith(prefix) && Object.hasOwn(table, name) ? table[name] : undefined;
}

function ownerOf(socket: Socket): Promise<number | undefined> {
  const { remoteAddress = '', remotePort = 0, localAddress = '', localPort = 0 } = socket;
  const server = { serverAddress: localAddress, serverPort: localPort };
  return connectionOwner({ address: remoteAddress, port: remotePort, ...server });
}

async function readBody(request: IncomingMessage): Promise<unknown> {
  let text = '';
  for await (const chunk of request.setEncoding('utf8')) {
    text += String(chunk);
    if (text.length > MAX_BODY_LENGTH) throw new SyntaxError('the request body is too large');
  }
  return JSON.parse(text);
}

function sendRejection(
  response: ServerResponse,
  rejection: Rejection = { status: 503, message: 'the server is still starting' },
): void {
  response.writeHead(rejection.status, { 'Content-Type': 'text/plain; charset=utf-8' });
  response.end(`${rejection.message}\n`);
}

function send(response: ServerResponse, value: object): void {
  write(response, Buffer.from(JSON.stringify(value)), 'application/json');
}

function write(response: ServerResponse, bytes: Buffer, type: string): void {
  response.writeHead(200, { 'Content-Type': type, 'Content-Encoding': 'gzip' });
  response.end(gzipSync(bytes, { level: 6 }));
}

function fail(response: ServerResponse, error: unknown): void {
  const isClientError = error instanceof SyntaxError || error instanceof ValiError;
  const message = error instanceof Error ? error.message : String(error);
  if (response.headersSent) response.destroy();
  else sendRejection(response, { status: isClientError ? 400 : 500, message });
}
