// A baseline program for the relay and transfer benchmarks, which runs on lab nodes. The program sends data
// over one TLS socket between two nodes, using the nodes' own certificates. The command line is described at
// the end of this file.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, createServer, type TLSSocket } from 'node:tls';

const CHUNK = Buffer.alloc(1 << 18);

function readCredentials(): { ca: Buffer; cert: Buffer; key: Buffer } {
  const read = (name: string): Buffer => readFileSync(`/run/krg/tls/${name}.pem`);
  return { ca: read('ca'), cert: read('cert'), key: read('key') };
}

async function serve(port: number): Promise<void> {
  const server = createServer(
    { ...readCredentials(), requestCert: true, rejectUnauthorized: true, allowHalfOpen: true },
    (socket) => {
      socket.setNoDelay(true).on('error', () => socket.destroy());
      socket.once('readable', () => {
        const kind = (socket.read(1) as Buffer | null)?.toString();
        if (kind === 'e') socket.pipe(socket);
        else discardAndCount(socket);
      });
    },
  );
  server.listen(port, () => process.stdout.write('listening\n'));
  await once(server, 'close');
}

function discardAndCount(socket: TLSSocket): void {
  let bytes = 0;
  socket.on('data', (chunk: Buffer) => (bytes += chunk.length)).on('end', () => socket.end(String(bytes)));
}

async function open(address: string, port: number, kind: 'e' | 's'): Promise<TLSSocket> {
  // Skip the host name check: the certificate is signed by the lab's CA, but does not name the node's IP
  // address.
  const socket = connect({ ...readCredentials(), host: address, port, checkServerIdentity: () => undefined });
  await once(socket, 'secureConnect');
  socket.setNoDelay(true).write(kind);
  return socket;
}

async function relayStdio(address: string, port: number): Promise<void> {
  const socket = await open(address, port, 'e');
  process.stdin.pipe(socket).pipe(process.stdout);
  await once(socket, 'end');
}

async function send(address: string, port: number, total: number): Promise<void> {
  const socket = await open(address, port, 's');
  let answer = '';
  socket.on('data', (chunk: Buffer) => (answer += chunk.toString()));
  const startMs = performance.now();
  for (let sent = 0; sent < total; sent += CHUNK.length)
    if (!socket.write(CHUNK)) await once(socket, 'drain');
  socket.end();
  await once(socket, 'end');
  process.stdout.write(`${(Number(answer) / 1000 / (performance.now() - startMs)).toFixed(1)}\n`);
}

/**
 * Usage:
 *
 *   serve PORT               Echoes a connection whose first byte is `e`. If the first byte is `s`,
 *                            discards the data and replies with the byte count at the end.
 *   through ADDRESS PORT     Sends stdin to the server and the echo to stdout, like `ssh NODE cat`.
 *   send ADDRESS PORT BYTES  Sends BYTES one way. Prints MB/s, timed until the server has all bytes.
 */
const [mode, ...rest] = process.argv.slice(2);
const numbers = rest.map(Number);
const done =
  mode === 'serve'
    ? serve(numbers[0] ?? 0)
    : mode === 'through'
      ? relayStdio(rest[0] ?? '', numbers[1] ?? 0)
      : send(rest[0] ?? '', numbers[1] ?? 0, numbers[2] ?? 0);
done.catch((error: unknown) => {
  process.stderr.write(`tls-peer: ${String(error)}\n`);
  process.exit(1);
});
