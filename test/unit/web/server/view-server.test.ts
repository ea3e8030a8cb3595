// Tests the access control of krgview's HTTP server over real connections. The page trades a one-time token
// for two keys: the page key, which authenticates its requests, and the server key, which authenticates the
// server's replies.
import { request } from 'node:http';
import { join } from 'node:path';
import { PAGE_KEY, SERVER_KEY, type FeedMessage, type Keys } from '../../../../web/wire';
import { ViewServer } from '../../../../web/server/view-server';
import { FakeCluster } from '../../../view/fake-cluster';

interface Reply {
  readonly status: number;
  readonly text: string;
  readonly headers: Readonly<Record<string, unknown>>;
}

type Headers = Readonly<Record<string, string>>;

const ownUid = process.getuid?.() ?? 0;
const agent = new FakeCluster({ nodes: 2 });
const server = new ViewServer(agent, {
  files: join(__dirname, '../../../../web/page'),
  proc: '/nonexistent',
  uids: [ownUid],
});
let keys: Keys;
let validHeaders: Headers;

const call = (path: string, headers: Headers = {}, body?: string): Promise<Reply> =>
  new Promise((resolve, reject) => {
    const method = body === undefined ? 'GET' : 'POST';
    const outgoing = request({ host: '127.0.0.1', port: server.port, path, method, headers }, (response) => {
      let text = '';
      response.setEncoding('latin1').on('data', (chunk: string) => (text += chunk));
      response.on('end', () =>
        resolve({ status: response.statusCode ?? 0, text, headers: response.headers }),
      );
    });
    outgoing.on('error', reject).end(body);
  });
const post = (path: string, body: object, headers: Headers = {}): Promise<Reply> =>
  call(path, { ...validHeaders, 'content-type': 'application/json', ...headers }, JSON.stringify(body));
const tokenOf = (address: string): string => address.split('#')[1] ?? '';

beforeAll(async () => {
  await server.listen();
  validHeaders = { host: `127.0.0.1:${server.port}`, origin: `http://127.0.0.1:${server.port}` };
  const response = await fetch(`http://127.0.0.1:${server.port}/enter`, {
    method: 'POST',
    headers: { ...validHeaders, 'content-type': 'application/json' },
    body: JSON.stringify({ word: tokenOf(server.invite()) }),
  });
  keys = (await response.json()) as Keys;
  validHeaders = { ...validHeaders, [PAGE_KEY]: keys.page };
});

afterAll(() => {
  server.close();
  agent.close();
});

test('serves the page to its user with a strict content security policy and no cookie', async () => {
  const { status, headers } = await call('/');
  expect(status).toBe(200);
  expect(headers['content-security-policy']).toMatch(/^default-src 'none'; script-src 'self';/);
  expect(headers).not.toHaveProperty('set-cookie');
  // The server key authenticates the server, so only a request with the page key may receive it.
  expect(headers).not.toHaveProperty(SERVER_KEY);
});

test('accepts a token only once', async () => {
  const word = tokenOf(server.invite());
  expect((await post('/enter', { word })).status).toBe(200);
  expect((await post('/enter', { word })).status).toBe(401);
});

test('answers a request that has the page key, and authenticates the reply with the server key', async () => {
  const { status, headers } = await call('/api/loads', validHeaders);
  expect(status).toBe(200);
  expect(headers[SERVER_KEY]).toBe(keys.server);
});

test.each<[string, number, Headers]>([
  ['without a key', 401, { [PAGE_KEY]: '' }],
  ['with a wrong key', 401, { [PAGE_KEY]: 'x'.repeat(32) }],
  ['with a foreign hostname that resolves to this server', 421, { host: 'evil.example:80' }],
  ['with the port of another server in the Host header', 421, { host: '127.0.0.1:1' }],
  ['from another page', 403, { origin: 'http://127.0.0.1:1' }],
  ['from another port, which browsers treat as the same site', 403, { 'sec-fetch-site': 'same-site' }],
  ['from a direct navigation', 403, { 'sec-fetch-site': 'none' }],
])('rejects a query %s', async (_name, status, overrides) => {
  const reply = await call('/api/loads', { ...validHeaders, ...overrides });
  expect(reply.status).toBe(status);
  expect(reply.headers).not.toHaveProperty(SERVER_KEY);
});

test.each<[string, Headers]>([
  ['with another content type', { 'content-type': 'text/plain' }],
  ['from another page', { origin: 'null' }],
])('rejects an action %s', async (_name, overrides) => {
  expect((await post('/do/balance', { on: false }, overrides)).status).toBe(403);
});

test('rejects an action without an Origin header', async () => {
  const headers = { [PAGE_KEY]: keys.page, 'content-type': 'application/json' };
  expect((await call('/do/balance', headers, '{"on":false}')).status).toBe(403);
});

test.each([
  ['invalid JSON', 'on'],
  ['a field of the wrong type', '{"on":"perhaps"}'],
  ['too many bytes', JSON.stringify({ on: 'x'.repeat(20_000) })],
])('rejects a body with %s', async (_name, body) => {
  const headers = { ...validHeaders, 'content-type': 'application/json' };
  expect((await call('/do/balance', headers, body)).status).toBe(400);
});

test('sends a page a snapshot first, and then only newer changes', async () => {
  const fetchFeed = async (seenVersion: number): Promise<FeedMessage> => {
    const response = await fetch(`http://127.0.0.1:${server.port}/api/feed?seen=${seenVersion}`, {
      headers: validHeaders,
    });
    return (await response.json()) as FeedMessage;
  };
  let first = await fetchFeed(0);
  if (first.nodes.length === 0) first = await fetchFeed(first.version);
  expect(first).toMatchObject({ isSnapshot: true, agentError: '', viewer: { name: 'anna' } });
  expect(first.nodes.map(({ name }) => name)).toEqual(['ada', 'grace']);
  const [process] = first.processes;
  expect((await post('/do/move', { pid: process?.pid, target: 'grace' })).status).toBe(200);
  const next = await fetchFeed(first.version);
  expect(next.isSnapshot).toBe(false);
  expect(next.version).toBeGreaterThan(first.version);
});
