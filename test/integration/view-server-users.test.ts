// Tests that krgview's HTTP server protects itself from the other users of the machine.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { createServer, type AddressInfo } from 'node:net';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { ViewServer } from '../../web/server/view-server';
import { PAGE_KEY, type Keys } from '../../web/wire';
import { TestProcess } from '../helpers/running';
import { FakeCluster } from '../view/fake-cluster';

const agent = new FakeCluster({ nodes: 2 });
const server = new ViewServer(agent, {
  files: join(__dirname, '../../web/page'),
  proc: '/nonexistent',
  uids: [0],
});
let keys: Keys;

beforeAll(async () => {
  await server.listen();
  const origin = `http://127.0.0.1:${server.port}`;
  const response = await fetch(`${origin}/enter`, {
    method: 'POST',
    headers: { origin, 'content-type': 'application/json' },
    body: JSON.stringify({ word: server.invite().split('#')[1] }),
  });
  keys = (await response.json()) as Keys;
  expect((await fetch(`${origin}/api/loads`, { headers: { [PAGE_KEY]: keys.page } })).status).toBe(200);
});

afterAll(() => {
  server.close();
  agent.close();
});

// The other user has the correct key, as if read from the owner's screen.
test('rejects another user of the machine', async () => {
  const script = `fetch('http://127.0.0.1:${server.port}/api/loads', { headers: ${JSON.stringify({ [PAGE_KEY]: keys.page })} }).then((reply) => console.log(reply.status))`;
  const otherUser = spawn(process.execPath, ['-e', script], { uid: 65_534, gid: 65_534, cwd: '/' });
  let printed = '';
  otherUser.stdout.on('data', (text) => (printed += String(text)));
  await new Promise((resolve) => otherUser.on('close', resolve));
  expect(printed).toBe('403\n');
});

test('limits the number of connections from another user', async () => {
  const script = `let open = 40;
    const end = () => { console.log(open); process.exit(); };
    for (let at = 0; at < 40; at++)
      require('net').connect(${server.port}, '127.0.0.1').on('error', () => undefined).on('close', () => --open === 16 && setTimeout(end, 100));`;
  const otherUser = new TestProcess(process.execPath, ['-e', script], { uid: 65_534, gid: 65_534, cwd: '/' });
  expect((await otherUser.result()).stdout).toBe('16\n');
});

// A browser tries ::1 first for the URL's host name, and would send the token to a page from that address.
const hasIpv6 = networkInterfaces()['lo']?.some(({ address }) => address === '::1') === true;
(hasIpv6 ? describe : describe['skip'])(`the port on ::1${hasIpv6 ? '' : ' (krg-skip-ok: no IPv6)'}`, () => {
  test("serves the server's user under the URL's host name", async () => {
    const { host } = new URL(server.invite());
    expect(host).toMatch(/\.localhost:/);
    const headers = { host, [PAGE_KEY]: keys.page };
    const request = get({ host: '::1', port: server.port, path: '/api/loads', headers });
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    expect(response.resume().statusCode).toBe(200);
  });

  test('keeps the server from starting if another program holds it', async () => {
    const other = createServer().listen(0, '::1');
    await once(other, 'listening');
    const { port } = other.address() as AddressInfo;
    const second = new ViewServer(agent, { files: '/nonexistent', proc: '/nonexistent', uids: [0], port });
    await expect(second.listen().finally(() => other.close())).rejects.toMatchObject({ code: 'EADDRINUSE' });
  });
});
