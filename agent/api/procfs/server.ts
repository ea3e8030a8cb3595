// Serves the cluster-wide /proc over a Unix socket to the local programs that show it (native/proc-view and
// native/procfs), filtered by the caller's permissions. Requests are text lines and replies are
// length-prefixed bytes, because starting gRPC would take longer than a whole run of ps.
import type { Socket } from 'node:net';
import type { ProcFileReply } from '../../../proto';
import type { Caller } from '../../platform/native/peer-credentials';
import { writeIdMaps } from './user-namespace';
import type { ClusterView } from './cluster-view';

const MAX_LINE_LENGTH = 1024;

export class ViewServer {
  constructor(private readonly cluster: ClusterView) {}

  /** Rejects a connection by closing it. The client sees only that no reply arrives. */
  refuse(socket: Socket): void {
    socket.destroy();
  }

  /** Serves the requests on a connection until the client disconnects. */
  serve(socket: Socket, caller: Caller): void {
    this.readRequests(socket, caller).catch(() => socket.destroy()); // the client has gone
  }

  // Applies backpressure: the next request is read only after the previous reply has been sent, so at most
  // one reply is buffered for a client that does not read.
  private async readRequests(socket: Socket, caller: Caller): Promise<void> {
    let line = '';
    socket.setEncoding('latin1');
    for await (const text of socket) {
      line += String(text);
      for (let end = line.indexOf('\n'); end >= 0; end = line.indexOf('\n')) {
        const requestLine = line.slice(0, end);
        line = line.slice(end + 1);
        await this.handleRequest(requestLine, socket, caller);
      }
      if (line.length > MAX_LINE_LENGTH) socket.destroy();
    }
  }

  private async handleRequest(requestLine: string, socket: Socket, caller: Caller): Promise<void> {
    const [verb = '', ...tokens] = requestLine.split(' ');
    const fields = new Map(
      tokens.map((token) => [token.slice(0, token.indexOf('=')), token.slice(token.indexOf('=') + 1)]),
    );
    if (verb === 'map') return send(socket, encodeFile({ error: writeIdMaps(caller) }));
    if (verb === 'view')
      return send(socket, await this.cluster.snapshot((fields.get('kinds') ?? '').split(','), caller));
    const reply = await this.cluster.readFile(
      Number(fields.get('node')),
      { pid: Number(fields.get('pid')), tid: Number(fields.get('tid')), name: fields.get('name') ?? '' },
      caller,
    );
    await send(socket, encodeFile(reply));
  }
}

// Encodes a file reply: errno, UID and GID (u32 each), followed by the contents.
function encodeFile({ error, uid, gid, text }: ProcFileReply): Buffer {
  const header = Buffer.alloc(12);
  [error, uid, gid].forEach((value, index) => header.writeUInt32LE(value ?? 0, 4 * index));
  return Buffer.concat([header, Buffer.from((text ?? Buffer.alloc(0)) as Uint8Array)]);
}

// Sends a length-prefixed reply, and resolves when the kernel has accepted the bytes.
function send(socket: Socket, bytes: Buffer): Promise<void> {
  const length = Buffer.alloc(4);
  length.writeUInt32LE(bytes.length, 0);
  socket.write(length);
  return new Promise((resolve, reject) =>
    socket.write(bytes, (error) => (error === undefined || error === null ? resolve() : reject(error))),
  );
}
