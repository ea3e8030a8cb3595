// Serves the Join service (proto/joining.proto) on one connection to the join port. Anybody on the network can connect
// there, and a grpc-js server does not withstand a hostile client: it inflates compressed messages, keeps every fragment
// of a message, and throws for some streams. This module therefore speaks the small part of the gRPC protocol that a
// joining machine needs, with fixed limits for each connection.
import { EventEmitter } from 'node:events';
import { performServerHandshake, type ServerHttp2Session, type ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import { status } from '@grpc/grpc-js';
import { packageDefinition } from '../../../proto';
import { enqueueFairly } from '../rpc/fair-queue';
import { FrameFilter } from '../rpc/frame-filter';
import { decodeMessage } from '../rpc/gate';
import { toInternalError, type CallError } from '../rpc/handlers';

const PREFIX_BYTES = 5; // of a gRPC message: a compression flag and a big-endian u32 length
const MAX_REQUEST_BYTES = 16 << 10; // a request is about 1 KiB, or 3 KiB with a sealed key
const MAX_FRAGMENTS = 16; // per request
const MAX_CALLS = 4; // in the life of a connection; a machine makes at most two
const MAX_GOAWAYS = 2; // as in a graceful close, which lets the open calls finish
const SESSION_OPTIONS = { maxHeaderListPairs: 32, settings: { maxHeaderListSize: 4096 } } as const;
/** Detects dead clients. A machine may wait hours for approval, and may be powered off in that time. */
const PING_INTERVAL_MS = 4000;

/** One call whose request has passed the gate. Emits `cancelled` when the call's stream has closed. */
export class JoinCall<Request, Reply> extends EventEmitter<{ cancelled: [] }> {
  private outcome: CallError = { code: status.OK, details: '' };

  /** @param address the client's IP address */
  constructor(
    private readonly stream: ServerHttp2Stream,
    private readonly serialize: (reply: Reply) => Buffer,
    readonly request: Request,
    readonly address: string,
  ) {
    super();
    stream.once('close', () => this.emit('cancelled'));
    stream.respond({ ':status': 200, 'content-type': 'application/grpc' }, { waitForTrailers: true });
    stream.once('wantTrailers', () => {
      const { code, details } = this.outcome;
      stream.sendTrailers({
        'grpc-status': code,
        'grpc-message': encodeURIComponent(details.toWellFormed()),
      });
    });
  }

  /** Sends a reply. Does nothing after the end of the call. */
  write(reply: Reply): void {
    if (!this.stream.writable) return;
    const [prefix, bytes] = [Buffer.alloc(PREFIX_BYTES), this.serialize(reply)];
    prefix.writeUInt32BE(bytes.length, 1);
    this.stream.write(Buffer.concat([prefix, bytes]));
  }

  /** Ends the call, successfully unless `error` is given. */
  end(error?: CallError): void {
    this.outcome = error ?? this.outcome;
    this.stream.end();
  }
}

/** The handlers by method name. A handler must end its call, unless the handler throws. */
export type JoinCallHandlers = Readonly<
  Record<string, (call: JoinCall<never, object>) => Promise<void> | void>
>;

/** Serves calls on an established TLS connection, and destroys the connection at the first violation of a limit. */
export function serveJoinSession(socket: Socket, handlers: JoinCallHandlers): void {
  const address = socket.remoteAddress?.replace(/^::ffff:/, '') ?? '';
  const filter = new FrameFilter(socket, 'client', { sharesReadSlice: true });
  if (filter.destroyed) return;
  const drop = (): void => void filter.destroy();
  const session = performServerHandshake(filter, SESSION_OPTIONS).on('error', drop);
  let goawayCount = 0;
  session.on('goaway', () => ++goawayCount > MAX_GOAWAYS && drop());
  dropWhenSilent(session, drop);
  let callCount = 0;
  session.on('stream', (stream: ServerHttp2Stream, { ':path': path = '' }) => {
    stream.on('error', () => undefined); // the stream also closes
    const method = path.replace('/krg.Join/', '');
    const isKnown = method !== path && Object.hasOwn(handlers, method);
    if (++callCount > MAX_CALLS || !isKnown) return drop();
    readRequest(stream, drop, (bytes) => {
      const start = (): void => void answer(stream, method, bytes, address, handlers).catch(drop);
      stream.once('close', enqueueFairly(`joining ${address}`, start));
    });
  });
}

function dropWhenSilent(session: ServerHttp2Session, drop: () => void): void {
  let isAnswered = true;
  const timer = setInterval(() => {
    if (!isAnswered || session.destroyed) return drop();
    isAnswered = false;
    session.ping(() => (isAnswered = true));
  }, PING_INTERVAL_MS).unref();
  session.once('close', () => clearInterval(timer));
}

// Accepts exactly one uncompressed message.
function readRequest(stream: ServerHttp2Stream, reject: () => void, receive: (bytes: Buffer) => void): void {
  let [body, fragmentCount] = [Buffer.alloc(0), 0];
  stream.on('data', (chunk: Buffer) => {
    if (++fragmentCount > MAX_FRAGMENTS || body.length + chunk.length > MAX_REQUEST_BYTES) reject();
    else body = Buffer.concat([body, chunk]);
  });
  stream.once('end', () => {
    const length = body.length - PREFIX_BYTES;
    if (length >= 0 && body[0] === 0 && body.readUInt32BE(1) === length) receive(body.subarray(PREFIX_BYTES));
    else reject();
  });
}

async function answer(
  stream: ServerHttp2Stream,
  method: string,
  bytes: Buffer,
  address: string,
  handlers: JoinCallHandlers,
): Promise<void> {
  const codec = packageDefinition['krg.Join']?.[method];
  if (codec === undefined || stream.closed || stream.destroyed) return;
  const decoded = decodeMessage(codec.path, 'request', bytes, 'other');
  const request = 'message' in decoded ? decoded.message : undefined;
  const call = new JoinCall<never, object>(stream, codec.responseSerialize, request as never, address);
  if ('problem' in decoded)
    return call.end({ code: status.INVALID_ARGUMENT, details: `${method}: ${decoded.problem}` });
  try {
    await handlers[method]?.(call);
  } catch (error) {
    call.end(toInternalError(error));
  }
}
