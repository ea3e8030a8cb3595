// The relay connection between a migrated process's home node and the remote node where the process runs. The
// connection carries the process's channels (pipes, sockets and terminal) as frames over mutual TLS, and
// sends pings while idle.
import { connect, type TLSSocket } from 'node:tls';
import { encodeJoin, FRAME, type JoinTarget } from '../../platform/native/frames';
import { FramedSocket } from '../../platform/native/framed-socket';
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

export interface RelayPeer {
  readonly id: number;
  readonly address: string;
  readonly port: number;
}

/**
 * A framed TLS socket with liveness checks. Never pause the socket, or pings would go unread. The
 * flow-control window of each channel bounds the data in flight.
 */
export class RelaySocket extends FramedSocket {
  private hasReceived = false;
  private isPingPending = false;
  private timer: NodeJS.Timeout | undefined;
  /**
   * True once the peer's kernel has accepted or refused the TCP connection. The machine is then up, whatever
   * the state of its agent. False again if the certificate shows that another machine has the address now.
   */
  isMachineReachable = false;

  constructor(socket: TLSSocket, isConnected = true) {
    super(socket.setNoDelay(true));
    this.on('frame', (frame) => {
      if (frame.type === FRAME.ping) this.send(FRAME.pong);
    });
    this.on('close', () => clearTimeout(this.timer));
    if (isConnected) this.scheduleCheck(PING_AFTER_IDLE_MS);
  }

  /**
   * Connects to a node and requests attachment to the guest `tree` there. The socket then emits a JOINED
   * frame, a REFUSED frame, or `close`. The server's certificate must name `peer.id`.
   *
   * The TLS handshake has no timeout: a stopped or busy agent may take as long as its machine keeps the TCP
   * connection alive.
   */
  static join(peer: RelayPeer, tls: TlsFiles, tree: JoinTarget): RelaySocket {
    const checkCertificate = certificateCheck(peer.id, tls);
    const socket = connect({
      host: peer.address,
      port: peer.port,
      secureContext: clientContext(tls),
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
      if (socket.alpnProtocol === RELAY_PROTOCOL) relay.send(FRAME.join, encodeJoin(tree));
      else relay.close();
    });
    relay.once('close', () => clearTimeout(connectTimer));
    return relay;
  }

  protected override receive(chunk: Buffer): void {
    this.hasReceived = true;
    super.receive(chunk);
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
