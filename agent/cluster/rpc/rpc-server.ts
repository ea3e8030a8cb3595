// The gRPC server for calls from other agents, on connections that peer-listener.ts has authenticated.
//
// The server sends no keepalive pings, because pings on idle connections would wake both agents. Clients ping
// while they have open calls (peer-client.ts), so the server closes a connection that has open calls and
// stays silent.
import type { TLSSocket } from 'node:tls';
import {
  ResponderBuilder,
  ServerCredentials,
  ServerInterceptingCall,
  ServerListenerBuilder,
  type Server,
  type ServerInterceptor,
} from '@grpc/grpc-js';
import { awakeMs } from '../../platform/daemon/awake-clock';
import { createGatedServer, type Sender } from './gate';
import type { ServiceBinding } from './handlers';
import type { Logger } from '../../platform/daemon/log';
import { every } from '../../platform/daemon/ticker';

const POLL_INTERVAL_MS = 1000;
/**
 * Longer than a client's keepalive interval. With one poll before the timeout and one after, a dead
 * connection is detected within 8 s.
 */
const SILENCE_TIMEOUT_MS = 5500;
// Gossip has dedicated connections and a faster liveness check of its own (agent/cluster/gossip/streams.ts).
const SELF_MONITORED_METHOD = '/krg.Peer/Gossip';
const MAX_MESSAGE_BYTES = 16 << 20;

interface Connection {
  readonly socket: TLSSocket;
  readonly sender: Sender;
  openCalls: number;
  /** The socket's byte count at the last poll. */
  bytesRead: number;
  /** The last poll that saw new data or no open calls, on the `awakeMs` clock. */
  lastReceivedMs: number;
  /** Whether the silence timeout had expired at the last poll. */
  isSuspect: boolean;
}

// grpc-js has the certificate converted and hashed again for each `getAuthContext`, several times per call.
// TLS 1.3 has no renegotiation, so the certificate of a connection never changes.
function cachePeerCertificate(socket: TLSSocket): void {
  const certificate = socket.getPeerCertificate();
  Object.assign(socket, { getPeerCertificate: () => certificate });
}

export class RpcServer {
  private readonly connections = new Map<string, Connection>();
  private readonly server: Server;
  private readonly injector: ReturnType<Server['createConnectionInjector']>;
  private readonly stopPolling: () => void;

  constructor(bindings: readonly ServiceBinding[], guards: readonly ServerInterceptor[], log: Logger) {
    const trackOpenCall: ServerInterceptor = ({ path }, call) =>
      path === SELF_MONITORED_METHOD ? new ServerInterceptingCall(call) : this.trackOpenCall(call);
    // Only a call whose connection has closed already has no entry.
    this.server = createGatedServer(
      bindings,
      (call) => this.connections.get(call.getPeer())?.sender ?? 'other',
      {
        interceptors: [trackOpenCall, ...guards],
        'grpc.enable_channelz': 0,
        'grpc.max_receive_message_length': MAX_MESSAGE_BYTES,
        'grpc.max_send_message_length': MAX_MESSAGE_BYTES,
      },
    );
    this.injector = this.server.createConnectionInjector(ServerCredentials.createInsecure());
    this.stopPolling = every(POLL_INTERVAL_MS, log, () => this.closeSilentConnections(awakeMs()));
  }

  /** Serves gRPC on an authenticated connection. */
  accept(socket: TLSSocket, sender: Sender): void {
    const name = `${socket.remoteAddress}:${socket.remotePort}`; // the format of `call.getPeer()`
    const connection = { socket, sender, openCalls: 0, bytesRead: 0, lastReceivedMs: 0, isSuspect: false };
    // A peer can connect from one port to two addresses of this node. The calls could not be told apart.
    if (this.connections.get(name)?.socket.destroyed === false) socket.destroy();
    if (socket.destroyed) return;
    cachePeerCertificate(socket);
    this.connections.set(name, connection);
    socket.once('close', () => this.connections.get(name) === connection && this.connections.delete(name));
    this.injector.injectConnection(socket);
  }

  private trackOpenCall(
    call: ConstructorParameters<typeof ServerInterceptingCall>[0],
  ): ServerInterceptingCall {
    const connection = this.connections.get(call.getPeer());
    if (connection === undefined) return new ServerInterceptingCall(call);
    // A call that is canceled before it starts triggers neither callback, so the count stays balanced.
    const listener = new ServerListenerBuilder()
      .withOnReceiveMetadata((metadata, next) => {
        connection.openCalls++;
        next(metadata);
      })
      .withOnCancel(() => void connection.openCalls--)
      .build(); // grpc-js calls `onCancel` however the call ends
    return new ServerInterceptingCall(
      call,
      new ResponderBuilder().withStart((next) => next(listener)).build(),
    );
  }

  /**
   * Destroys connections that have open calls but have stopped receiving data. Called periodically.
   *
   * @param nowMs the time on the `awakeMs` clock (agent/platform/daemon/awake-clock.ts)
   */
  closeSilentConnections(nowMs: number): void {
    for (const connection of this.connections.values()) {
      const { bytesRead } = connection.socket;
      if (connection.openCalls === 0 || bytesRead !== connection.bytesRead)
        Object.assign(connection, { bytesRead, lastReceivedMs: nowMs, isSuspect: false });
      else if (connection.isSuspect) connection.socket.destroy();
      // Wait for one more poll, so that data that arrived during a stall of this agent is read first.
      else connection.isSuspect = nowMs - connection.lastReceivedMs >= SILENCE_TIMEOUT_MS;
    }
  }

  close(): void {
    this.stopPolling();
    this.server.forceShutdown();
  }
}
