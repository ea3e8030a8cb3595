// Tests an address change and a move of the certificate authority (CA) between two rootless agents on loopback
// addresses, and the renewal of a certificate through the CA's new node.
import { execFile, execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';
import { certifyNode, createSigningRequest, parseSigningRequest } from '../../agent/cluster/rpc/certificates';
import { parseJoinCommand } from '../helpers/join-command';
import { freePort } from '../helpers/free-port';

const BIN = join(__dirname, '../../bin');
const directory = mkdtempSync(join(tmpdir(), 'krg-members-'));
const agents = new Map<string, ChildProcess>();

const fileOf = (node: string, name: string): string => join(directory, node, '.krg', name);
const environmentOf = (node: string): NodeJS.ProcessEnv => ({
  PATH: process.env['PATH'],
  HOME: join(directory, node),
  KRG_SOCKET: fileOf(node, 'run/krgd.sock'),
});

async function krgadm(node: string, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(join(BIN, 'krgadm'), args, { env: environmentOf(node) })).stdout;
}

async function waitForLog(node: string, text: string): Promise<void> {
  while (agents.has(node) && !(await krgadm(node, 'log').catch(() => '')).includes(text)) await pause(100);
}

async function startAgent(node: string): Promise<void> {
  agents.set(node, spawn(join(BIN, 'krgd'), ['--user'], { env: environmentOf(node), stdio: 'ignore' }));
  await waitForLog(node, `${node} is up`);
}

async function stopAgent(node: string): Promise<void> {
  const agent = agents.get(node);
  agents.delete(node);
  if (agent?.kill() === true) await once(agent, 'exit');
}

afterAll(async () => {
  await Promise.all([...agents.keys()].map(stopAgent));
  rmSync(directory, { recursive: true, force: true });
});

test('renews a certificate through a node that has changed its address and taken over the CA', async () => {
  const port = await freePort();
  const options = (name: string, address: string): string[] =>
    `--user --name ${name} --address ${address} --port ${port}`.split(' ');
  await krgadm('a', 'init', ...options('a', '127.0.0.11'));
  await startAgent('a');
  const { argv, token } = parseJoinCommand(await krgadm('a', 'token', 'create'));
  execFileSync(join(BIN, 'krgadm'), [...argv.slice(1), ...options('b', '127.0.0.12')], {
    env: environmentOf('b'),
    input: token,
    stdio: 'pipe',
  });
  await startAgent('b');

  await krgadm('b', 'address', 'set', '127.0.0.13');
  await waitForLog('a', 'a node b now has the address 127.0.0.13');
  await krgadm('a', 'ca', 'move', 'b');
  expect(await krgadm('b', 'token', 'create')).toContain(` 127.0.0.13:${port + 1} `);

  await stopAgent('a');
  const ca = {
    certPem: readFileSync(fileOf('b', 'tls/ca.pem'), 'utf8'),
    keyPem: readFileSync(fileOf('b', 'authority/key.pem'), 'utf8'),
  };
  const identity = { nodeId: 1, nodeName: 'a', address: '127.0.0.11', port };
  // The aged certificate has the node's current key, because no other key can request a renewal.
  const { requestPem } = await createSigningRequest(readFileSync(fileOf('a', 'tls/key.pem'), 'utf8'));
  const request = await parseSigningRequest(requestPem);
  if (request === undefined) throw new Error('the signing request is invalid');
  const issuedAt = new Date(Date.now() - 300 * 86_400_000);
  writeFileSync(fileOf('a', 'tls/cert.pem'), await certifyNode(ca, identity, request.key, issuedAt));
  await startAgent('a');
  await waitForLog('a', 'certificate of a renewed');
}, 120_000);
