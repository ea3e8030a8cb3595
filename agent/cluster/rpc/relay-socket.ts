// The relay connection between a migrated process's home node and the remote node where the process runs. The
// connection carries the process's channels (pipes, sockets and terminal) as frames over mutual TLS, and
// sends pings while idle.
import { connect, type TLSSocket } from 'node:tls';
import { encodeFrame, encodeJoin, FRAME, type JoinTarget } from '../../platform/wire/frames';
import { FramedSocket } from '../../platform/native/framed-socket';
import type { NamedMember } from './member-names';
import { certificateCheck, clientContext, type TlsFiles } from './peer-client';

/** The ALPN protocol name that selects a relay connection instead of gRPC on the agent's port. */
export const RELAY_PROTOCOL = 'krg-relay';

// The kernel can take up to a minute to retransmit a SYN that was lost in a network partition, so
// reconnecting is faster.
const CONNECT_TIMEOUT_MS = 3000;
// A ping is sent after a whole idle period without data, and the connection closes if no data follows in
// time. A dead link is thus detected in 8 to 13 s, instead of TCP's minutes. gRPC calls use a similar
// keepalive (peer-client.ts).
const PING_AFTER_IDLE_MS = 5000;
const PONG_TIMEOUT_MS = 3000;

// A peer that keeps sending requests, but reads none of the replies, is disconnected.
const MAX_UNSENT_REPLIES = 1024;

export interface RelayPeer extends NamedMember {
  readonly address: string;
  readonly port: number;
}

/** A framed TLS socket with liveness checks. Owners must not pause the socket, or pings would go unread. */
export class RelaySocket extends FramedSocket {
  private isAuthenticated = false;
  private tree: JoinTarget | undefined;
  private hasReceived = false;
  private isPingPending = false;
  private unsentReplies = 0;
  private timer: NodeJS.Timeout | undefined;
  /**
   * True once the peer's kernel has accepted or refused the TCP connection. The machine is then up, whatever
   * the state of its agent. False again if the certificate shows that another machine has the address now.
   */
  isMachineReachable = false;

  constructor(socket: TLSSocket, isConnected = true) {
    super(socket.setNoDelay(true));
    socket.prependListener('data', () => (this.hasReceived = true));
    this.on('frame', (frame) => {
      if (frame.type === FRAME.ping) this.reply(FRAME.pong);
    });
    this.on('close', () => clearTimeout(this.timer));
    if (isConnected) this.scheduleCheck(PING_AFTER_IDLE_MS);
  }

  /**
   * Connects to a node, whose certificate must name `peer.id`. The node closes the connection unless `join`
   * follows soon.
   *
   * The TLS handshake has no timeout: a stopped or busy agent may take as long as its machine keeps the TCP
   * connection alive.
   */
  static dial(peer: RelayPeer, tls: TlsFiles): RelaySocket {
    const checkCertificate = certificateCheck(peer.id, tls);
    const socket = connect({
      host: peer.address,
      port: peer.port,
      secureContext: clientContext(tls),
      rejectUnauthorized: true, // the default depends on the environment
      ALPNProtocols: [RELAY_PROTOCOL],
      servername: `krg-node-${peer.id}`,
      checkServerIdentity: (host, certificate): Error | undefined => {
        const error = checkCertificate(host, certificate);
        if (error !== undefined) relay.isMachineReachable = false;
        return error;
      },
    });
    const relay: RelaySocket = new RelaySocket(socket, false);
    const connectTimer = setTimeout(() => relay.close(), CONNECT_TIMEOUT_MS);
    socket.once('connect', () => {
      clearTimeout(connectTimer);
      relay.isMachineReachable = true;
      socket.setKeepAlive(true, PING_AFTER_IDLE_MS);
    });
    socket.once('error', (error: NodeJS.ErrnoException) => {
      relay.isMachineReachable ||= error.code === 'ECONNREFUSED';
    });
    socket.once('secureConnect', () => {
      relay.scheduleCheck(PING_AFTER_IDLE_MS);
      if (socket.alpnProtocol !== RELAY_PROTOCOL) return relay.close();
      relay.isAuthenticated = true;
      if (relay.tree !== undefined) relay.join(relay.tree);
    });
    relay.once('close', () => clearTimeout(connectTimer));
    return relay;
  }

  /**
   * Requests attachment to the guest `tree`, as soon as `dial` has authenticated the server. The socket then
   * emits a JOINED frame, a REFUSED frame, or `close`.
   */
  join(tree: JoinTarget): this {
    this.tree = { pid: tree.pid, generation: tree.generation };
    if (this.isAuthenticated) this.send(FRAME.join, encodeJoin(tree));
    return this;
  }

  /** Sends a frame that the peer has requested. Closes the relay if too many such frames are unsent. */
  reply(type: number, payload?: Buffer): void {
    if (++this.unsentReplies > MAX_UNSENT_REPLIES) this.close();
    else this.sendEncoded(encodeFrame(type, payload), () => this.unsentReplies--);
  }

  private scheduleCheck(ms: number): void {
    this.timer = setTimeout(() => this.checkLiveness(), ms);
    this.timer.unref();
  }

  private checkLiveness(): void {
    if (!this.hasReceived && this.isPingPending) return this.close();
    this.isPingPending = !this.hasReceived;
    this.hasReceived = false;
    if (this.isPingPending) this.send(FRAME.ping);
    this.scheduleCheck(this.isPingPending ? PONG_TIMEOUT_MS : PING_AFTER_IDLE_MS);
  }

  /**
   * Flushes the queued data and half-closes the socket. The peer closes the connection after reading the
   * data.
   */
  override finish(): void {
    this.socket.end();
  }
}
