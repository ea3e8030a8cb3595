// Keeps a peer from crashing the agent with an HTTP/2 stream that grpc-js does not expect. A server rejects a request
// for an unknown method, or with another content type, before any interceptor runs. That rejection throws if the
// client has reset the stream in the meantime.
import type { Http2Session, IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2';
import { Server } from '@grpc/grpc-js';
import { coalesceQueuedChunks } from '../../platform/daemon/coalesce-chunks';
import { chargeStream } from './connection-quota';
import { exposeFilteredSocket } from './frame-filter';
import { guardClientCalls } from './grpc-client-calls';
import { guardClientConnections } from './grpc-client-connections';
import { omitPeerIssuers } from './peer-certificates';

type StreamHandler = (interceptors: unknown, stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void;

const MAX_HEADER_LENGTH = 512; // a request's longest header is a host name

/** The private methods of `Server` that receive new streams, with and without channelz. */
const STREAM_HANDLERS = ['_streamHandler', '_channelzHandler'] as const;

/**
 * Makes all gRPC servers of this process destroy a new stream whose handling throws, and every stream whose
 * connection has closed. Also installs the guards of the clients.
 *
 * @throws if the installed grpc-js lacks the server's methods to wrap
 */
export function installStreamGuard(): void {
  guardServers();
  guardClientConnections();
  guardClientCalls();
  omitPeerIssuers();
}

// A stream can outlive its call, and keeps some headers. Header compression repeats 4 KiB with a single byte.
function hasLongValue(headers: IncomingHttpHeaders): boolean {
  return Object.values(headers).some((value) => String(value).length > MAX_HEADER_LENGTH);
}

const streamsBySession = new WeakMap<Http2Session, Set<ServerHttp2Stream>>();

// Node.js lets a stream with unread data outlive its connection, until somebody reads the data. The agent may
// never read on, and releases a call's quotas only when the call's stream closes.
function destroyWithSession(stream: ServerHttp2Stream): void {
  const { session } = stream;
  if (session === undefined) return; // the stream is destroyed already
  const streams = streamsBySession.getOrInsertComputed(session, () => {
    const open = new Set<ServerHttp2Stream>();
    session.once('close', () => open.forEach((each) => each.destroy()));
    return open;
  });
  streams.add(stream);
  stream.once('close', () => streams.delete(stream));
}

function guardServers(): void {
  const methods = Server.prototype as unknown as Record<string, StreamHandler | undefined>;
  for (const name of STREAM_HANDLERS) {
    const handle = methods[name];
    if (handle === undefined) throw new Error(`this version of grpc-js has no method Server.${name}`);
    methods[name] = function (this: Server, interceptors, stream, headers): void {
      stream.on('error', () => undefined); // the call sees the stream close
      try {
        if (hasLongValue(headers)) throw new Error('a header is too long');
        exposeFilteredSocket(stream.session);
        if (!chargeStream(stream)) throw new Error('the peer has too many streams');
        destroyWithSession(stream);
        coalesceQueuedChunks(stream);
        handle.call(this, interceptors, stream, headers);
      } catch {
        stream.destroy();
      }
    };
  }
}
