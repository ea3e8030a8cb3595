// Protects a gRPC client's connections against a hostile server, by wrapping private methods of grpc-js. Installed by
// grpc-streams.ts. Without the wrappers:
// - A client accepts pushed streams, but does not listen for their errors.
// - A client waits forever for a server's handshake, even after the client has been closed.
// - A client misses a GOAWAY that follows the handshake immediately, and then retries its call in an endless loop.
// - A client that is closed before its address has been resolved dials that address forever.
import http2, { type ClientSessionOptions, type Http2Session, type SessionOptions } from 'node:http2';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { InternalChannel } from '@grpc/grpc-js/build/src/internal-channel';
import { Http2SubchannelConnector } from '@grpc/grpc-js/build/src/transport';
import { chargeConnection } from './connection-quota';
import { exposeFilteredSocket, FrameFilter } from './frame-filter';
import { SENDER_OPTION } from './grpc-framing';
import { memberOf } from './member-names';
import { budgetKey, isRestricted, type Sender } from './peer-budget';

const HANDSHAKE_TIMEOUT_MS = 60_000; // long enough for a stalled agent to be declared dead first
const MAX_DIALED_PER_SERVER = 64;

/**
 * Makes all clients of this process refuse pushed streams and limit their handshakes. A client also filters the
 * frames of a server that is not a trusted node, and limits the connections to such a server.
 */
export function guardClientConnections(): void {
  guardSessions();
  markUnknownServers();
  limitClientHandshakes();
  keepChannelsClosed();
}

type ChannelOptions = Record<string, Sender | undefined>;

interface Connector {
  handshakeTimer?: NodeJS.Timeout;
  createSession: (
    this: Connector,
    secured: { socket: Duplex },
    address: unknown,
    options: ChannelOptions,
  ) => unknown;
  tcpConnect: (this: Connector, address: unknown, options: ChannelOptions) => Promise<Socket>;
  connect: (
    this: Connector,
    ...args: unknown[]
  ) => Promise<{ readonly disconnectHandled: boolean; readonly session: Http2Session }>;
}

// The handshake consists of TLS and the server's first SETTINGS frame. A connector makes one attempt at a time.
function limitClientHandshakes(): void {
  const methods = Http2SubchannelConnector.prototype as unknown as Connector;
  const { connect, tcpConnect } = methods;
  methods.tcpConnect = async function (address, options) {
    const socket = await tcpConnect.call(this, address, options);
    const server = options[SENDER_OPTION];
    if (server !== undefined && isRestricted(server)) limitDialed(server, socket);
    if (socket.destroyed) throw new Error('the quota of connections to such servers is used up');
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

// grpc-js passes no option for server push to its sessions. A push needs a reserved stream, so a limit of 0 also
// stops a server that ignores the setting ENABLE_PUSH.
function guardSessions(): void {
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

/** The open connections by member ID, or by the address of an unknown server. */
const dialedByServer = new Map<number | string, Set<Socket>>();

// grpc-js closes a connection only after its handshake and its last stream, both of which a server can delay.
function limitDialed(server: Sender, socket: Socket): void {
  const key = 'unknownAt' in server ? server.unknownAt : server.id;
  const sockets = dialedByServer.get(key) ?? new Set();
  dialedByServer.set(key, sockets.add(socket));
  socket.once('close', () => {
    sockets.delete(socket);
    if (sockets.size === 0) dialedByServer.delete(key);
  });
  for (const old of [...sockets].slice(0, -MAX_DIALED_PER_SERVER))
    old.destroy(new Error('too many connections to this server'));
  chargeConnection(socket, server);
}

// A peer without a member's certificate is filtered too.
function filterIfRestricted(socket: Duplex): Duplex {
  if (!(socket instanceof TLSSocket)) return socket;
  const member = memberOf(socket.getPeerCertificate()?.subject?.CN);
  if (member !== undefined && !isRestricted(member) && !socketsToUnknown.has(socket)) return socket;
  return new FrameFilter(socket, 'server', budgetKey(member ?? { unknownAt: socket.remoteAddress ?? '' }));
}
