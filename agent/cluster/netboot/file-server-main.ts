// The HTTP server that delivers the kernel and initrd to netbooting machines. boot-servers.ts starts this
// script as a separate unprivileged process, with the image directory as its working directory. Arguments:
// ADDRESS PORT.
import { open, type FileHandle } from 'node:fs/promises';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { disableInspectorSignal } from '../../../proto/inspector-signal';

const FILES = new Set(['vmlinuz', 'initrd.img', 'version']);
const MAX_CONNECTIONS = 1000;
const MAX_CONNECTIONS_PER_CLIENT = 8; // per IP address
const IDLE_TIMEOUT_MS = 60_000;

const connections = new Map<string, number>();
const busy = new WeakSet<Socket>();

async function handleRequest(request: IncomingMessage, response: ServerResponse): Promise<void> {
  const name = request.url?.slice(1) ?? '';
  const file = FILES.has(name) ? await open(name).catch(() => undefined) : undefined;
  if (file === undefined || (request.method !== 'GET' && request.method !== 'HEAD')) {
    response.writeHead(404).end();
    await file?.close();
    return;
  }
  try {
    await send(file, request, response);
  } finally {
    await file.close();
  }
}

async function send(file: FileHandle, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const { size } = await file.stat();
  const range = /^bytes=(\d+)-(\d*)$/.exec(request.headers.range ?? ''); // iPXE sends range requests
  const start = Number(range?.[1] ?? 0);
  const end = Math.min(Number(range?.[2] || Infinity), size - 1);
  if (start > end) return void response.writeHead(416).end();
  // GRUB matches header names case-sensitively, so keep this capitalization.
  response.writeHead(range === null ? 200 : 206, {
    'Content-Length': end - start + 1,
    ...(range === null ? {} : { 'Content-Range': `bytes ${start}-${end}/${size}` }),
  });
  if (request.method === 'HEAD') return void response.end();
  await pipeline(file.createReadStream({ start, end, autoClose: false }), response);
}

const [address, port] = process.argv.slice(2);
const server = createServer((request, response) => {
  const { socket } = request;
  // Reject pipelined requests. Firmware sends one request at a time, and each of thousands of pipelined
  // requests would hold an open file and a read buffer.
  if (busy.has(socket)) return void socket.destroy();
  busy.add(socket);
  response.once('close', () => busy.delete(socket));
  handleRequest(request, response).catch(() => response.destroy()); // the client disconnected
});
server.maxConnections = MAX_CONNECTIONS;
server.setTimeout(IDLE_TIMEOUT_MS);
server.on('connection', (socket) => {
  const client = socket.remoteAddress ?? '';
  const count = (connections.get(client) ?? 0) + 1;
  connections.set(client, count);
  socket.once('close', () => {
    const remaining = (connections.get(client) ?? 1) - 1;
    if (remaining === 0) connections.delete(client);
    else connections.set(client, remaining);
  });
  if (count > MAX_CONNECTIONS_PER_CLIENT) socket.destroy();
});
disableInspectorSignal(process);
server.on('error', ({ message }) => {
  console.error(message);
  process.exit(1);
});
server.listen(Number(port), address, () => console.error('started'));
