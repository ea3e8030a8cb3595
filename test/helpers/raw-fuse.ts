// A raw client for the home end of krg-homefs, the server that exports a home node's files to remote nodes as
// FUSE messages over TLS. Tests use this client to send arbitrary requests, as a compromised remote node
// could.
import { once } from 'node:events';
import type { TLSSocket } from 'node:tls';
import { dialEndpoint } from './cluster-port';

const MAGIC = 0x336d6f6f72677268n;
const HELLO_BYTES = 24;
const HEADER_BYTES = 40;
const NOTIFY_MARKER = 100;
const REPLY_HEADER_BYTES = 16;

/** Request opcodes from linux/fuse.h. */
export const FUSE = {
  lookup: 1,
  forget: 2,
  getattr: 3,
  setattr: 4,
  readlink: 5,
  symlink: 6,
  mknod: 8,
  mkdir: 9,
  unlink: 10,
  rmdir: 11,
  rename: 12,
  link: 13,
  rename2: 45,
  open: 14,
  read: 15,
  write: 16,
  release: 18,
  setxattr: 21,
  getxattr: 22,
  removexattr: 24,
  flush: 25,
  opendir: 27,
  getlk: 31,
  setlk: 32,
  create: 35,
  readdirplus: 44,
  applied: 240, // OPCODE_APPLIED in native/sandbox/homefs/common/protocol.h
} as const;

/**
 * The codes of the cache invalidations that the server sends unprompted (FUSE_NOTIFY_INVAL_* in
 * linux/fuse.h).
 */
export const INVALIDATION = { inode: 2, entry: 3 } as const;

export interface Invalidation {
  readonly code: number;
  /** The FUSE node ID of the file, or of the parent directory for an entry invalidation. */
  readonly node: number;
  /** The rest of the message, which contains the name for an entry invalidation. */
  readonly body: Buffer;
}

export interface FuseReply {
  readonly error: number;
  readonly body: Buffer;
}

/** One connection to the file server. */
export class RawFuse {
  private unique = 2n;
  private received = Buffer.alloc(0);
  // Joined only on demand. Each invalidation is a chunk, and a copy of the backlog per chunk would slow this client
  // down until the server drops the connection.
  private readonly chunks: Buffer[] = [];
  /** The caller's PID, which is sent in the header of each request. */
  pid = 0;
  /** The invalidations received up to the most recent reply. */
  readonly invalidations: Invalidation[] = [];

  private constructor(readonly socket: TLSSocket) {
    socket.on('data', (chunk: Buffer) => {
      this.chunks.push(chunk);
      socket.emit('more');
    });
    socket.on('error', () => socket.destroy()).on('close', () => socket.emit('more'));
  }

  /**
   * Connects with `token` as the TLS pre-shared key. Rejects if the server refuses the key or is serving a
   * different session.
   */
  static async connect(port: number, token: Buffer, session = 7n): Promise<RawFuse> {
    const socket = await dialEndpoint(port, 'homefs', token);
    const fuse = new RawFuse(socket);
    const hello = Buffer.alloc(HELLO_BYTES);
    hello.writeBigUInt64LE(MAGIC, 0);
    hello.writeBigUInt64LE(session, 8);
    socket.write(hello);
    const reply = await fuse.readExactly(HELLO_BYTES);
    if (reply.readBigUInt64LE(8) !== session) throw new Error('another has its place');
    return fuse;
  }

  private async readExactly(size: number): Promise<Buffer> {
    while (this.received.length < size) {
      if (this.chunks.length > 0) this.received = Buffer.concat([this.received, ...this.chunks.splice(0)]);
      else if (this.socket.destroyed) throw new Error('the connection closed');
      else await once(this.socket, 'more');
    }
    const taken = this.received.subarray(0, size);
    this.received = this.received.subarray(size);
    return taken;
  }

  /** Sends a request without waiting for a reply. Pass `length` to put a false length in the header. */
  send(opcode: number, node: number | bigint, body: Buffer, length = HEADER_BYTES + body.length): void {
    const header = Buffer.alloc(HEADER_BYTES);
    header.writeUInt32LE(length, 0);
    header.writeUInt32LE(opcode, 4);
    header.writeBigUInt64LE((this.unique += 2n), 8);
    header.writeBigUInt64LE(BigInt(node), 16);
    header.writeUInt32LE(this.pid, 32);
    this.socket.write(Buffer.concat([header, body]));
  }

  /** Sends a request and returns the reply. Records any invalidations that arrive first. */
  async request(opcode: number, node: number | bigint, body: Buffer): Promise<FuseReply> {
    this.send(opcode, node, body);
    for (;;) {
      const header = await this.readExactly(REPLY_HEADER_BYTES);
      const rest = await this.readExactly(header.readUInt32LE(0) - REPLY_HEADER_BYTES);
      const error = header.readInt32LE(4);
      if (header.readBigUInt64LE(8) === this.unique) return { error, body: rest };
      if (error === NOTIFY_MARKER) continue;
      this.invalidations.push({
        code: error,
        node: rest.length < 8 ? 0 : Number(rest.readBigUInt64LE(0)),
        body: rest,
      });
    }
  }

  /** Returns the error field of the next reply to a request from `send`. Skips invalidations. */
  async receiveError(): Promise<number> {
    for (;;) {
      const header = await this.readExactly(REPLY_HEADER_BYTES);
      await this.readExactly(header.readUInt32LE(0) - REPLY_HEADER_BYTES);
      if (header.readBigUInt64LE(8) !== 0n) return header.readInt32LE(4);
    }
  }

  /** Resolves a path on the home node to a FUSE node ID. Returns 0 if the path does not exist. */
  async lookupPath(path: string): Promise<number> {
    let node = 1; // the FUSE root; its entry "home" is the home node's /
    for (const name of ['home', ...path.split('/').filter((part) => part !== '')]) {
      const { error, body } = await this.request(FUSE.lookup, node, Buffer.from(`${name}\0`));
      if (error !== 0) throw new Error(`${path}: ${error}`);
      node = Number(body.readBigUInt64LE(0));
      if (node === 0) return 0;
    }
    return node;
  }
}
