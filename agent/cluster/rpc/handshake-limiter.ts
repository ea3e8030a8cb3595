// Limits the number and duration of unauthenticated connections on a listening port, as a defense against
// connection floods. Used by the agent's peer port and by the join port.
import type { Socket } from 'node:net';
import { createServer, type Server, type TlsOptions } from 'node:tls';
import { HandshakeRotation } from './read-scheduling';
import { TLS_PARAMETERS } from './tls-parameters';

const MAX_PENDING = 64;
// Generous, because a real node completes the TLS handshake within milliseconds unless the node is overloaded.
const HANDSHAKE_TIMEOUT_MS = 30_000;

/** Creates a TLS server that runs few handshakes at a time, and closes a connection whose handshake fails or stalls. */
export function createTlsServer(options: TlsOptions): Server {
  const rotation = new HandshakeRotation();
  return createServer({ ...TLS_PARAMETERS, handshakeTimeout: HANDSHAKE_TIMEOUT_MS, ...options })
    .on('connection', (socket: Socket) => rotation.add(socket))
    .on('secureConnection', (socket) => {
      const { _parent: tcpSocket } = socket as unknown as { _parent: Socket };
      rotation.remove(tcpSocket);
      // A rejected socket can still report a corrupt record, which must not become an uncaught exception.
      socket.on('error', () => socket.destroy());
    })
    .on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
      // Node.js only reports the timeout, and leaves the socket open.
      if (error.code === 'ERR_TLS_HANDSHAKE_TIMEOUT') socket.destroy();
    });
}

/**
 * Tracks unauthenticated sockets. Above the limit, destroys the oldest socket of the address with the most
 * sockets, so that one machine cannot lock out other machines.
 */
export class HandshakeLimiter {
  private readonly sockets = new Map<string, Socket>();

  constructor(private readonly maxPending = MAX_PENDING) {}

  add(socket: Socket): void {
    const name = socketKey(socket);
    // An earlier connection from the same address and port has ended, even if Node.js has not noticed.
    this.sockets.get(name)?.destroy();
    this.sockets.set(name, socket);
    socket.once('close', () => this.sockets.get(name) === socket && this.sockets.delete(name));
    if (this.sockets.size > this.maxPending) this.evictOldestOfBusiestAddress();
  }

  /**
   * Stops counting a connection that has authenticated. Accepts either the TCP socket or the TLS socket that
   * wraps it.
   */
  remove(socket: Socket): void {
    this.sockets.delete(socketKey(socket));
  }

  private evictOldestOfBusiestAddress(): void {
    const byAddress = new Map<string | undefined, [string, Socket][]>();
    for (const [name, socket] of this.sockets) {
      const source = sourceOf(socket);
      byAddress.set(source, [...(byAddress.get(source) ?? []), [name, socket]]);
    }
    const [first] = [...byAddress.values()].reduce((one, other) => (other.length > one.length ? other : one));
    if (first === undefined) return;
    this.sockets.delete(first[0]);
    first[1].destroy();
  }
}

// As in native/transport/dispatch/router.c, all loopback addresses count as one, because any local user can use them.
function sourceOf({ remoteAddress }: Socket): string | undefined {
  return remoteAddress?.replace(/^(::ffff:)?127\..*/, '::1');
}

function socketKey({ localAddress, remoteAddress, remotePort }: Socket): string {
  return `${localAddress} ${remoteAddress}:${remotePort}`;
}
