// Connections that have not shown yet who they are: so many at a time on a port, and no more.
import type { Socket } from 'node:net';

const MAX_PENDING = 64;

/** Of too many the oldest goes of the address that has most: one machine keeps none of the others out. */
export class HandshakeLimiter {
  private readonly sockets = new Map<string, Socket>();

  constructor(private readonly maxPending = MAX_PENDING) {}

  add(socket: Socket): void {
    const name = socketKey(socket);
    this.sockets.set(name, socket);
    socket.once('close', () => this.sockets.get(name) === socket && this.sockets.delete(name));
    if (this.sockets.size > this.maxPending) this.evictOldestOfBusiestAddress();
  }

  /** It is known now; also by the TLS socket that has taken its place. */
  remove(socket: Socket): void {
    this.sockets.delete(socketKey(socket));
  }

  private evictOldestOfBusiestAddress(): void {
    const byAddress = new Map<string | undefined, [string, Socket][]>();
    for (const [name, socket] of this.sockets)
      byAddress.set(socket.remoteAddress, [...(byAddress.get(socket.remoteAddress) ?? []), [name, socket]]);
    const [first] = [...byAddress.values()].reduce((one, other) => (other.length > one.length ? other : one));
    if (first === undefined) return;
    this.sockets.delete(first[0]);
    first[1].destroy();
  }
}

function socketKey({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress}:${remotePort}`;
}
