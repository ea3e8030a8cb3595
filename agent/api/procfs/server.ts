// Serves the cluster-wide /proc over a Unix socket to the local programs that show it (native/proc-view and
// native/procfs), filtered by the caller's permissions. Requests are text lines and replies are
// length-prefixed bytes, because starting gRPC would take longer than a whole run of ps.
import type { Socket } from 'node:net';
import { constants } from 'node:os';
import type { ProcFileReply } from '../../../proto';
import { formatRefusal } from '../../../proto/errors';
import type { CallerCheck } from '../../migration/trees/caller-check';
import type { LocalCaller } from '../../platform/native/peer-credentials';
import { isPrivateKind } from './access';
import type { ClusterView } from './cluster-view';

const MAX_LINE_LENGTH = 1024;
const { EACCES } = constants.errno;

type Fields = ReadonlyMap<string, string>;

export class ViewServer {
  constructor(
    private readonly cluster: ClusterView,
    private readonly callers: Pick<CallerCheck, 'mayRead' | 'userNameOf'>,
  ) {}

  /** Rejects a connection by closing it. The client sees only that no reply arrives. */
  refuse(socket: Socket): void {
    socket.destroy();
  }

  /** Serves the requests on a connection until the client disconnects. */
  serve(socket: Socket, caller: LocalCaller): void {
    this.readRequests(socket, caller).catch(() => socket.destroy()); // the client has gone
  }

  // Applies backpressure: the next request is read only after the previous reply has been sent, so at most
  // one reply is buffered for a client that does not read.
  private async readRequests(socket: Socket, caller: LocalCaller): Promise<void> {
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

  private async handleRequest(requestLine: string, socket: Socket, caller: LocalCaller): Promise<void> {
    const [verb = '', ...tokens] = requestLine.split(' ');
    const fields = new Map(
      tokens.map((token) => [token.slice(0, token.indexOf('=')), token.slice(token.indexOf('=') + 1)]),
    );
    if (verb === 'view') return send(socket, await this.view((fields.get('kinds') ?? '').split(','), caller));
    const reply = await (verb === 'reader'
      ? this.checkReader(fields, caller)
      : this.readFile(fields, caller));
    await send(socket, encodeFile(reply));
  }

  // A confined caller gets no private files, just as the kernel's /proc shows nothing for a denied file.
  private async view(kinds: readonly string[], caller: LocalCaller): Promise<Buffer> {
    const denial = await caller.whyDenied('list');
    if (denial !== undefined) return Buffer.from(`refused: ${formatRefusal(denial)}`);
    const mayInspect = kinds.some(isPrivateKind) && (await caller.whyDenied('inspect')) === undefined;
    return this.cluster.snapshot(
      kinds.filter((kind) => mayInspect || !isPrivateKind(kind)),
      caller,
    );
  }

  private async readFile(fields: Fields, caller: LocalCaller): Promise<ProcFileReply> {
    const name = fields.get('name') ?? '';
    if ((await caller.whyDenied(isPrivateKind(name) ? 'inspect' : 'list')) !== undefined)
      return { error: EACCES };
    const file = { pid: Number(fields.get('pid')), tid: Number(fields.get('tid')), name };
    return this.cluster.readFile(Number(fields.get('node')), file, caller);
  }

  // Tells root's krg-procfs whether a thread may read the process data in /run/krg/proc. The field `node`
  // names the node whose private files are read, and is 0 for public data.
  private async checkReader(fields: Fields, caller: LocalCaller): Promise<ProcFileReply> {
    const access = fields.get('node') === '0' ? 'list' : 'inspect';
    const [pid = 0, uid = 0, node = 0] = ['tid', 'uid', 'node'].map((name) => Number(fields.get(name)));
    const isSameUser = (): Promise<boolean> =>
      this.cluster.isSameUserOn(node, { uid, gid: 0, userName: this.callers.userNameOf({ pid, uid }) });
    const mayRead =
      caller.uid === 0 &&
      (await this.callers.mayRead(pid, uid, access)) &&
      (access === 'list' || (await isSameUser()));
    return { error: mayRead ? 0 : EACCES };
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
