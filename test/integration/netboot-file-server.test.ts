// Tests the HTTP server that serves boot files to netbooting machines. Anyone on the network can send
// requests to this server.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';
import { freePort } from '../helpers/free-port';

const PROGRAM = join(__dirname, '../../dist/agent/cluster/netboot/file-server-main.js');
const directory = scratchDirectory();
let server: ChildProcess;
let port: number;

beforeAll(async () => {
  writeFileSync(join(directory.path, 'initrd.img'), '0123456789');
  writeFileSync(join(directory.path, 'secret'), 'not to be served');
  port = await freePort();
  server = spawn(process.execPath, [PROGRAM, '127.0.0.1', String(port)], { cwd: directory.path });
  if (server.stderr !== null) await once(server.stderr, 'data');
});
afterAll(() => {
  server.kill();
  directory.remove();
});

/** Sends a request with the given request line and headers, and returns the raw response. */
async function httpRequest(...lines: string[]): Promise<string> {
  const socket = connect(port, '127.0.0.1')
    .setEncoding('latin1')
    .on('error', () => undefined);
  let response = '';
  socket.on('data', (text: string) => (response += text));
  socket.write([...lines, 'Host: a', 'Connection: close', '', ''].join('\r\n'));
  await once(socket, 'close');
  return response;
}

test('serves whole files and ranges, with headers spelled as GRUB expects', async () => {
  expect(await httpRequest('GET /initrd.img HTTP/1.1')).toMatch(
    /^HTTP\/1.1 200 [^]*\r\nContent-Length: 10\r\n[^]*\r\n\r\n0123456789$/,
  );
  expect(await httpRequest('GET /initrd.img HTTP/1.1', 'Range: bytes=3-5')).toMatch(
    /^HTTP\/1.1 206 [^]*\r\nContent-Length: 3\r\nContent-Range: bytes 3-5\/10\r\n[^]*\r\n\r\n345$/,
  );
  expect(await httpRequest('GET /initrd.img HTTP/1.1', 'Range: bytes=7-')).toMatch(/\r\n\r\n789$/);
  expect(await httpRequest('HEAD /initrd.img HTTP/1.1')).toMatch(/\r\nContent-Length: 10\r\n[^]*\r\n\r\n$/);
});

test('rejects unserved paths, invalid ranges, POST and malformed requests, and keeps running', async () => {
  for (const path of ['/secret', '/../initrd.img', '/%69nitrd.img', '/.', '//etc/passwd', '/vmlinuz', '*'])
    expect(await httpRequest(`GET ${path} HTTP/1.1`)).toMatch(/^HTTP\/1.1 404 /);
  expect(await httpRequest('GET /initrd.img HTTP/1.1', 'Range: bytes=10-')).toMatch(/^HTTP\/1.1 416 /);
  expect(await httpRequest('POST /initrd.img HTTP/1.1')).toMatch(/^HTTP\/1.1 404 /);
  expect(await httpRequest('\0\x01nonsense')).toMatch(/^HTTP\/1.1 400 /);
  expect(await httpRequest('GET /initrd.img HTTP/1.1')).toMatch(/^HTTP\/1.1 200 /);
});

test('serves at most one of a thousand pipelined requests', async () => {
  const request = 'GET /initrd.img HTTP/1.1\r\nHost: a\r\n\r\n';
  const socket = connect(port, '127.0.0.1').on('error', () => undefined);
  let responses = '';
  socket.setEncoding('latin1').on('data', (text: string) => (responses += text));
  socket.write(request.repeat(1000));
  await once(socket, 'close');
  expect(responses.split('HTTP/1.1 200').length - 1).toBeLessThanOrEqual(1);
});

test('limits the connections per client address', async () => {
  const idleSockets = Array.from({ length: 12 }, () =>
    connect(port, '127.0.0.1').on('error', () => undefined),
  );
  const closed = idleSockets.map((socket) => once(socket, 'close'));
  await Promise.all(closed.slice(8)); // the first eight stay open
  for (const socket of idleSockets) socket.destroy();
});
