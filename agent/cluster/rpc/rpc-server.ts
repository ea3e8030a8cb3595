// The gRPC server for other agents, on connections that have shown a certificate (peer-listener.ts). It sends
// no pings: callers ping while they wait (peer-client.ts), and pings of idle connections wake both agents.
import type { TLSSocket } from 'node:tls';
import {
  ResponderBuilder,
  Server,
  ServerCredentials,
  ServerInterceptingCall,
  ServerListenerBuilder,
  type ServerInterceptor,
} from '@grpc/grpc-js';
import { awakeMs } from '../../platform/daemon/awake-clock';
import { addServices, type ServiceBinding } from './handlers';
import type { Logger } from '../../platform/daemon/log';
import { memberOf, type NamedMember } from './member-names';
import { limitOpenCalls } from './open-calls';
import { every } from '../../platform/daemon/ticker';

const POLL_INTERVAL_MS = 1000;
/**
 * More than callers let pass between two pings. With a look before and one after it, what is cut is noticed
 * within 8 s.
 */
const SILENCE_TIMEOUT_MS = 5500;
// its connections carry nothing else, and it knows sooner whether they are dead (gossip/streams.ts)
const SELF_MONITORED_METHOD = '/krg.Peer/Gossip';
const MAX_MESSAGE_BYTES = 16 << 20;
const MAX_RESTRICTED_MESSAGE_BYTES = 2 << 20; // a chunk of a task, or of memory, is the longest that they say

// A number of its own for each host, at which others may have as much asked as they like; machines are not counted.
function callQuotaKey(call: Pick<ServerInterceptingCall, 'getAuthContext'>): number | undefined {
  const {
    id = 0,
    owner,
    isUntrusted,
  }: Partial<NamedMember> = memberOf(call.getAuthContext().sslPeerCertificate?.subject.CN) ?? {};
  return isUntrusted === true ? -id : owner?.uid;
}

interface Connection {
  readonly socket: TLSSocket;
  /** That are open. */
  openCalls: number;
  /** At the last look. */
  bytesRead: number;
  /** When something had come; as awake-clock.ts counts. */
  lastReceivedMs: number;
  /** At the last look it had been silent for too long. */
  isSuspect: boolean;
}

export class RpcServer {
  private readonly connections = new Map<string, Connection>();
  private readonly servers: readonly Server[];
  private readonly injectors: readonly ReturnType<Server['createConnectionInjector']>[];
  private readonly stopPolling: () => void;

  constructor(bindings: readonly ServiceBinding[], guards: readonly ServerInterceptor[], log: Logger) {
    const trackOpenCall: ServerInterceptor = ({ path }, call) =>
      path === SELF_MONITORED_METHOD ? new ServerInterceptingCall(call) : this.trackOpenCall(call);
    const interceptors = [trackOpenCall, limitOpenCalls(callQuotaKey), ...guards];
    this.servers = [MAX_MESSAGE_BYTES, MAX_RESTRICTED_MESSAGE_BYTES].map(
      (maxBytes) =>
        new Server({
          interceptors,
          'grpc.enable_channelz': 0,
          'grpc.max_receive_message_length': maxBytes,
          'grpc.max_send_message_length': MAX_MESSAGE_BYTES,
        }),
    );
    for (const server of this.servers) addServices(server, bindings);
    this.injectors = this.servers.map((server) =>
      server.createConnectionInjector(ServerCredentials.createInsecure()),
    );
    this.stopPolling = every(POLL_INTERVAL_MS, log, () => this.closeSilentConnections(awakeMs()));
  }

  /** Answers whatever is called on this connection; `isBounded`: of a host, or the agent of a user. */
  accept(socket: TLSSocket, isRestricted = false): void {
    const name = `${socket.remoteAddress}:${socket.remotePort}`; // as gRPC tells it of a call
    const connection = { socket, openCalls: 0, bytesRead: 0, lastReceivedMs: 0, isSuspect: false };
    this.connections.set(name, connection);
    socket.once('close', () => this.connections.get(name) === connection && this.connections.delete(name));
    this.injectors[isRestricted ? 1 : 0]?.injectConnection(socket);
  }

  private trackOpenCall(
    call: ConstructorParameters<typeof ServerInterceptingCall>[0],
  ): ServerInterceptingCall {
    const connection = this.connections.get(call.getPeer());
    if (connection === undefined) return new ServerInterceptingCall(call);
    // A call that was taken back before it began tells neither.
    const listener = new ServerListenerBuilder()
      .withOnReceiveMetadata((metadata, next) => {
        connection.openCalls++;
        next(metadata);
      })
      .withOnCancel(() => void connection.openCalls--)
      .build(); // at the end of each call, however it comes
    return new ServerInterceptingCall(
      call,
      new ResponderBuilder().withStart((next) => next(listener)).build(),
    );
  }

  /**
   * Ends connections with calls on which nothing comes any more. Periodic; `nowMs` as awake-clock.ts counts.
   */
  closeSilentConnections(nowMs: number): void {
    for (const connection of this.connections.values()) {
      const { bytesRead } = connection.socket;
      if (connection.openCalls === 0 || bytesRead !== connection.bytesRead)
        Object.assign(connection, { bytesRead, lastReceivedMs: nowMs, isSuspect: false });
      else if (connection.isSuspect) connection.socket.destroy();
      // what came while this agent stood still is read before the next look
      else connection.isSuspect = nowMs - connection.lastReceivedMs >= SILENCE_TIMEOUT_MS;
    }
  }

  close(): void {
    this.stopPolling();
    for (const server of this.servers) server.forceShutdown();
  }
}
