// Keeps a peer from crashing the agent with an HTTP/2 stream that grpc-js does not expect:
// - A server rejects a request for an unknown method, or with another content type, before any interceptor
//   runs. That rejection throws if the client has reset the stream in the meantime.
// - A client accepts pushed streams, but does not listen for their errors.
// - A client waits forever for a server's handshake, even after the client has been closed.
// - A client keeps the stream of an ended call for as long as the server withholds its window.
// - A client misses a GOAWAY that follows the handshake immediately, and then retries its call in an endless loop.
// - A client that is closed before its address has been resolved dials that address forever.
import http2, {
  type ClientSessionOptions,
  type Http2Session,
  type Http2Stream,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
  type SessionOptions,
} from 'node:http2';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { Server } from '@grpc/grpc-js';
import { InternalChannel } from '@grpc/grpc-js/build/src/internal-channel';
import { RetryingCall } from '@grpc/grpc-js/build/src/retrying-call';
import { Http2SubchannelCall } from '@grpc/grpc-js/build/src/subchannel-call';
import { Http2SubchannelConnector } from '@grpc/grpc-js/build/src/transport';
import { coalesceQueuedChunks } from '../../platform/daemon/coalesce-chunks';
import { exposeFilteredSocket, FrameFilter } from './frame-filter';
import { SENDER_OPTION } from './grpc-framing';
import { memberOf } from './member-names';
import { budgetKey, isRestricted, type Sender } from './peer-budget';
import { omitPeerIssuers } from './peer-certificates';

type StreamHandler = (interceptors: unknown, stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void;

const HANDSHAKE_TIMEOUT_MS = 60_000; // long enough for a stalled agent to be declared dead first
const MAX_DIALED_PER_MEMBER = 64;
const MAX_ATTEMPTS = 8; // per call
const STREAM_CLOSE_TIMEOUT_MS = 1000;
const MAX_UNSENT_FRAMES = 4096; // per connection; DATA frames do not count
const MAX_HEADER_LENGTH = 512; // a request's longest header is a host name

/** The private methods of `Server` that receive new streams, with and without channelz. */
const STREAM_HANDLERS = ['_streamHandler', '_channelzHandler'] as const;

/**
 * Makes all gRPC servers of this process destroy a new stream whose handling throws, and all HTTP/2 clients
 * refuse pushed streams. A client also filters the frames of an untrusted node or rootless agent.
 *
 * @throws if the installed grpc-js lacks the methods to wrap
 */
export function installStreamGuard(): void {
  guardServers();
  guardClients();
  markUnknownServers();
  limitClientHandshakes();
  limitRetries();
  keepChannelsClosed();
  destroyEndedStreams();
  omitPeerIssuers();
}

interface ClientCall {
  readonly http2Stream: Http2Stream;
  readonly statusOutput: boolean;
  outputStatus: (this: ClientCall) => void;
}

function destroyEndedStreams(): void {
  const methods = Http2SubchannelCall.prototype as unknown as ClientCall;
  const { outputStatus } = methods;
  methods.outputStatus = function () {
    const { http2Stream: stream, statusOutput: hasEnded } = this;
    outputStatus.call(this);
    if (hasEnded || stream.destroyed) return;
    const timer = setTimeout(destroyStream, STREAM_CLOSE_TIMEOUT_MS, stream).unref();
    stream.once('close', () => clearTimeout(timer));
  };
}

// nghttp2 keeps the queued frames of a destroyed stream, for example while the server allows no streams at all.
function destroyStream(stream: Http2Stream): void {
  const { session } = stream;
  stream.destroy();
  if ((session?.state.outboundQueueSize ?? 0) > MAX_UNSENT_FRAMES) session?.destroy();
}

interface Connector {
  handshakeTimer?: NodeJS.Timeout;
  createSession: (
    this: Connector,
    secured: { socket: Duplex },
    address: unknown,
    options: Record<string, Sender | undefined>,
  ) => unknown;
  tcpConnect: (this: Connector, ...args: unknown[]) => Promise<Socket>;
  connect: (
    this: Connector,
    ...args: unknown[]
  ) => Promise<{ readonly disconnectHandled: boolean; readonly session: Http2Session }>;
}

// The handshake consists of TLS and the server's first SETTINGS frame. A connector makes one attempt at a time.
function limitClientHandshakes(): void {
  const methods = Http2SubchannelConnector.prototype as unknown as Connector;
  const { connect, tcpConnect } = methods;
  methods.tcpConnect = async function (...args) {
    const socket = await tcpConnect.apply(this, args);
    const abort = (): void => void socket.destroy(new Error('the handshake timed out'));
    this.handshakeTimer = setTimeout(abort, HANDSHAKE_TIMEOUT_MS).unref();
    return socket;
  };
  methods.connect = async function (...args) {
    const transport = await connect.apply(this, args).finally(() => clearTimeout(this.handshakeTimer));
    if (!transport.disconnectHandled) return transport;
    transport.session.destroy();
    throw new Error('the server closed the connection after the handshake');
  };
}

interface Channel {
  readonly resolvingLoadBalancer: { readonly childLoadBalancer: { updateAddressList: () => boolean } };
  close: (this: Channel) => void;
}

// A late result of the resolver would create a new load balancer, which nothing closes.
function keepChannelsClosed(): void {
  const methods = InternalChannel.prototype as unknown as Channel;
  const { close } = methods;
  methods.close = function () {
    close.call(this);
    this.resolvingLoadBalancer.childLoadBalancer.updateAddressList = () => true;
  };
}

interface Retries {
  readonly underlyingCalls: readonly unknown[];
  handleChildStatus: (this: Retries, status: object, index: number) => void;
}

// grpc-js repeats a call that has not left the client without a limit, and without yielding to the event loop.
function limitRetries(): void {
  const methods = RetryingCall.prototype as unknown as Retries;
  const { handleChildStatus } = methods;
  methods.handleChildStatus = function (status, index) {
    const isLast = this.underlyingCalls.length >= MAX_ATTEMPTS;
    handleChildStatus.call(this, isLast ? { ...status, progress: 'DROP' } : status, index);
  };
}

// grpc-js passes no option for server push to its sessions. A push needs a reserved stream, so a limit of 0 also
// stops a server that ignores the setting ENABLE_PUSH.
function guardClients(): void {
  const { connect } = http2;
  http2.connect = ((authority: string, { createConnection, ...options }: ClientSessionOptions = {}) => {
    const session = connect(authority, {
      ...options,
      maxReservedRemoteStreams: 0,
      createConnection:
        createConnection &&
        ((url: URL, settings: SessionOptions) => filterIfRestricted(createConnection(url, settings))),
    });
    exposeFilteredSocket(session);
    return session;
  }) as typeof connect;
}

// A removed node keeps a trusted node's name, so that name does not count where the caller expects no member.
const socketsToUnknown = new WeakSet<Duplex>();

function markUnknownServers(): void {
  const methods = Http2SubchannelConnector.prototype as unknown as Connector;
  const { createSession } = methods;
  methods.createSession = function (secured, address, options) {
    if ('unknownAt' in (options[SENDER_OPTION] ?? {})) socketsToUnknown.add(secured.socket);
    return createSession.call(this, secured, address, options);
  };
}

const dialedByMember = new Map<number, Set<TLSSocket>>();

// grpc-js closes a connection only after its last stream, which a server can delay forever.
function limitDialed(member: number, socket: TLSSocket): void {
  const sockets = dialedByMember.get(member) ?? new Set();
  dialedByMember.set(member, sockets.add(socket));
  socket.once('close', () => sockets.delete(socket));
  for (const old of [...sockets].slice(0, -MAX_DIALED_PER_MEMBER)) old.destroy();
}

// On Node.js 20, a socket reports no certificate after getPeerX509Certificate(), so an unknown peer is filtered.
function filterIfRestricted(socket: Duplex): Duplex {
  if (!(socket instanceof TLSSocket)) return socket;
  const member = memberOf(socket.getPeerCertificate()?.subject?.CN);
  if (member !== undefined && !isRestricted(member) && !socketsToUnknown.has(socket)) return socket;
  if (member !== undefined) limitDialed(member.id, socket);
  return new FrameFilter(socket, 'server', budgetKey(member ?? { unknownAt: socket.remoteAddress ?? '' }));
}

// A stream can outlive its call, and keeps some headers. Header compression repeats 4 KiB with a single byte.
function hasLongValue(headers: IncomingHttpHeaders): boolean {
  return Object.values(headers).some((value) => String(value).length > MAX_HEADER_LENGTH);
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
        coalesceQueuedChunks(stream);
        handle.call(this, interceptors, stream, headers);
      } catch {
        stream.destroy();
      }
    };
  }
}
