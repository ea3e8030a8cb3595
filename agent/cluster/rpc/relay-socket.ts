// The connection between a home and a host that carries relayed channels: frames over mutual TLS, with pings
// when it is silent.
import { connect, type TLSSocket } from 'node:tls';
import { encodeJoin, FRAME, type JoinTarget } from '../../platform/native/frames';
import { FramedSocket } from '../../platform/native/framed-socket';
import { certificateCheck, clientContext, type TlsFiles } from './peer-client';

/** What a TLS client offers that wants to relay instead of calling (ALPN). */
export const RELAY_PROTOCOL = 'krg-relay';

// a SYN that was lost in a cut is sent again by the kernel after up to a minute; we are back sooner
const CONNECT_TIMEOUT_MS = 3000;
// As with calls: a cut cable is noticed within the sum of these, not after TCP's minutes; one that is put
// back within seconds, not at all.
const PING_AFTER_IDLE_MS = 5000;
const PONG_TIMEOUT_MS = 3000;

export interface RelayPeer {
  readonly id: number;
  readonly address: string;
  readonly port: number;
}

/** Never paused, or a ping would not be heard; the windows of its channels bound what is under way. */
export class RelaySocket extends FramedSocket {
  private hasReceived = false;
  private isPingPending = false;
  private timer: NodeJS.Timeout | undefined;
  /** The other machine has taken the connection, or refused it: it is there, whatever its agent does. */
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
   * Connects to a node and asks to be joined to a body there: a JOINED or REFUSED frame follows, or 'close'.
   * The certificate must be that very node's. An agent that is stopped or busy is waited for as long as its
   * machine holds the connection.
   */
  static join(peer: RelayPeer, tls: TlsFiles, tree: JoinTarget): RelaySocket {
    const socket = connect({
      host: peer.address,
      port: peer.port,
      secureContext: clientContext(tls),
      ALPNProtocols: [RELAY_PROTOCOL],
      servername: `krg-node-${peer.id}`,
      checkServerIdentity: certificateCheck(peer.id, tls),
    });
    const relay = new RelaySocket(socket, false);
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

  /** Sends what is queued; the other side closes when it has it. */
  override finish(): void {
    this.socket.end();
  }
}
