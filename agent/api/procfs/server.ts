// Serves the cluster-wide /proc over a Unix socket to the local programs that show it (native/commands/proc-view and
// native/commands/procfs), filtered by the caller's permissions. Requests and replies are frames
// (proto/native/control.proto), because starting gRPC would take longer than a whole run of ps.
import type { Socket } from 'node:net';
import { constants } from 'node:os';
import type { ProcFileReply } from '../../../proto';
import { formatRefusal, type Refusal } from '../../../proto/errors';
import type { CallerCheck } from '../../migration/trees/caller-check';
import {
  decodeControl,
  encodeControl,
  type ViewFileRequest,
  type ViewReader,
} from '../../platform/wire/control';
import { encodeFrame, FRAME, FrameReader, HEADER_BYTES, type Frame } from '../../platform/wire/frames';
import type { LocalCaller } from '../../platform/native/peer-credentials';
import { seesOnlyOwnProcesses } from '../../platform/linux/proc/hidepid';
import { isPrivateKind } from './access';
import type { ClusterView } from './cluster-view';

const MAX_REQUEST_BYTES = 1024;
// The `node` of a ViewReader that asks about another user's public data. Must match native/commands/procfs/procfs.h.
const OTHER_USERS_DATA = 0xffff_ffff;
const { EACCES } = constants.errno;

export class ViewServer {
  constructor(
    private readonly cluster: ClusterView,
    private readonly callers: Pick<CallerCheck, 'mayRead'>,
  ) {}

  /** Rejects a connection by closing it. The client sees only that no reply arrives. */
  refuse(socket: Socket): void {
    socket.destroy();
  }

  /** Tells a user who may not use krg the reason, in place of the reply to any request. */
  deny(socket: Socket, reason: Refusal): void {
    const payload = encodeControl('Failure', { reason: formatRefusal(reason) });
    socket.end(encodeFrame(FRAME.viewRefused, payload)).resume();
  }

  /** Serves the requests on a connection until the client disconnects. */
  serve(socket: Socket, caller: LocalCaller): void {
    this.readRequests(socket, caller).catch(() => socket.destroy()); // the client has gone, or has sent an invalid request
  }

  // Applies backpressure: the next request is read only after the previous reply has been sent, so at most
  // one reply is buffered for a client that does not read.
  private async readRequests(socket: Socket, caller: LocalCaller): Promise<void> {
    const reader = new FrameReader();
    let unansweredBytes = 0;
    for await (const chunk of socket as AsyncIterable<Buffer>) {
      unansweredBytes += chunk.length;
      if (unansweredBytes > MAX_REQUEST_BYTES) throw new Error('the request is too large');
      for (const request of reader.push(chunk)) {
        await send(socket, await this.answer(request, caller));
        unansweredBytes -= HEADER_BYTES + request.payload.length;
      }
    }
  }

  private async answer({ type, payload }: Frame, caller: LocalCaller): Promise<Frame> {
    if (type === FRAME.view) return this.view(decodeControl('ViewRequest', payload).kinds, caller);
    if (type === FRAME.viewFile)
      return {
        type,
        payload: encodeFile(await this.readFile(decodeControl('ViewFileRequest', payload), caller)),
      };
    if (type !== FRAME.viewReader) throw new Error(`unknown request ${type}`);
    const isAllowed = await this.mayRead(decodeControl('ViewReader', payload), caller);
    return { type, payload: encodeControl('ReaderVerdict', { isAllowed }) };
  }

  // A confined caller gets no private files, just as the kernel's /proc shows nothing for a denied file.
  private async view(kinds: readonly string[], caller: LocalCaller): Promise<Frame> {
    const denial = await caller.whyDenied('list');
    if (denial !== undefined)
      return {
        type: FRAME.viewRefused,
        payload: encodeControl('Failure', { reason: formatRefusal(denial) }),
      };
    const mayInspect = kinds.some(isPrivateKind) && (await caller.whyDenied('inspect')) === undefined;
    const allowedKinds = kinds.filter((kind) => mayInspect || !isPrivateKind(kind));
    const payload = await this.cluster.snapshot(allowedKinds, caller, seesOnlyOwnProcesses(caller));
    return { type: FRAME.view, payload };
  }

  private async readFile({ node, ...file }: ViewFileRequest, caller: LocalCaller): Promise<ProcFileReply> {
    if ((await caller.whyDenied(isPrivateKind(file.name) ? 'inspect' : 'list')) !== undefined)
      return { error: EACCES };
    const reply = await this.cluster.readFile(node, file, caller);
    const isHidden = (reply.error ?? 0) === 0 && reply.uid !== caller.uid && seesOnlyOwnProcesses(caller);
    return isHidden ? { error: EACCES } : reply;
  }

  // Tells root's krg-procfs whether a thread may read the process data in /run/krg/proc.
  private async mayRead({ tid: pid, uid, node }: ViewReader, caller: LocalCaller): Promise<boolean> {
    if (node === OTHER_USERS_DATA && seesOnlyOwnProcesses({ pid, uid })) return false;
    const access = node === 0 || node === OTHER_USERS_DATA ? 'list' : 'inspect';
    return (
      caller.uid === 0 &&
      (await this.callers.mayRead(pid, uid, access)) &&
      (access === 'list' || (await this.cluster.isSameUserOn(node, { uid, gid: 0 })))
    );
  }
}

function encodeFile({ error = 0, uid = 0, gid = 0, text }: ProcFileReply): Buffer {
  return encodeControl('ViewFile', { error, uid, gid, text: Buffer.from((text ?? []) as Uint8Array) });
}

// Resolves when the kernel has accepted the bytes.
function send(socket: Socket, { type, payload }: Frame): Promise<void> {
  return new Promise((resolve, reject) =>
    socket.write(encodeFrame(type, payload), (error) =>
      error === undefined || error === null ? resolve() : reject(error),
    ),
  );
}
