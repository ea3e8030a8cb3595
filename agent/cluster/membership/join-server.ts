// The TLS server through which machines join the cluster. Runs on the CA node, on the port above the
// agent's peer port, and requires no client certificate. The port is open only while a valid token exists or
// requests without a token are allowed. A client learns nothing about the cluster until the client proves
// knowledge of a token or is approved.
import type { Socket } from 'node:net';
import type { Server as TlsServer } from 'node:tls';
import { type AttestRequest__Output, type JoinReply, type JoinRequest__Output } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { agentVersion } from '../../platform/daemon/version';
import { findIncompatibility } from './join-diagnosis';
import type { JoinRequests } from './join-requests';
import type { ClusterContext } from './cluster-context';
import { Announcement } from './mdns-announcement';
import { TOKEN_REFUSED, type Authority } from './authority';
import { fingerprintOf } from '../rpc/member-certificate';
import { toRefusalMessage, type TlsFiles } from '../rpc/peer-client';
import { createTlsServer, HandshakeLimiter } from '../rpc/handshake-limiter';
import { serveJoinSession, type JoinCall } from './join-sessions';
import { verifyProof } from './token-format';

type Dependencies = Pick<ClusterContext, 'config' | 'log' | 'peers'>;

/** The join port is the agent's peer port plus this offset. */
export const JOIN_PORT_OFFSET = 1;

// Enough for all machines of a cluster, counting both waiting connections and retries.
const MAX_CONNECTIONS = 512;
const PROOF_BYTES = 32;
const REJECTION_LOG_INTERVAL_MS = 10_000;

function unary<Request, Reply>(
  handle: (request: Request) => Promise<Reply>,
): (call: JoinCall<Request, Reply>) => Promise<void> {
  return async (call) => {
    call.write(await handle(call.request));
    call.end();
  };
}

export class JoinServer {
  private readonly sockets = new Set<Socket>();
  private listener: TlsServer | undefined;
  private lastRejectionLogMs = -Infinity;
  private readonly version = agentVersion();
  private announcement: Announcement;
  /** The value of `address` for which the listener and the announcement were created. */
  private boundAddress: string;
  /**
   * The fingerprint of the certificate that the open listener presents. After a renewal, the value changes
   * only when the port is reopened.
   */
  private certificateFingerprint: Buffer = Buffer.alloc(0);

  /** @param onAdmitted called after each machine is admitted */
  constructor(
    private readonly agent: Dependencies,
    private readonly authority: Authority,
    private readonly joinRequests: JoinRequests,
    private readonly tls: TlsFiles,
    private readonly onAdmitted: () => void,
  ) {
    this.boundAddress = this.address;
    this.announcement = this.createAnnouncement();
  }

  private createAnnouncement(): Announcement {
    const { peers, log } = this.agent;
    return new Announcement(
      { address: peers.self.address, joinPort: this.port, authorityPem: this.tls.ca.toString() },
      (error) =>
        log.warn(
          { error: String(error) },
          'mDNS announcement failed; krgadm discover will not find this cluster',
        ),
    );
  }

  get port(): number {
    return this.agent.peers.self.port + JOIN_PORT_OFFSET;
  }

  /** The HOST:PORT that joining machines must dial. */
  get address(): string {
    return `${this.agent.peers.self.address}:${this.port}`;
  }

  /**
   * Opens the port if a valid token exists or join requests are allowed, and closes the port otherwise.
   * Called periodically, and after either condition changes.
   *
   * @throws if the port cannot be bound
   */
  async syncPort(): Promise<void> {
    const shouldListen = this.joinRequests.isAllowed || this.authority.tokens.hasValidToken(Date.now());
    // After a certificate renewal, close the port, so that the port reopens with the new certificate.
    if (!this.certificateFingerprint.equals(fingerprintOf(this.tls.cert.toString()))) this.close();
    if (this.boundAddress !== this.address) {
      this.close();
      this.boundAddress = this.address;
      this.announcement = this.createAnnouncement();
    }
    if (shouldListen && this.listener === undefined) await this.open();
    else if (!shouldListen) this.close();
    this.announcement.setEnabled(shouldListen && this.agent.config.join.announce);
  }

  close(): void {
    this.announcement.close();
    this.listener?.close();
    for (const socket of this.sockets) socket.destroy();
    this.listener = undefined;
  }

  private async open(): Promise<void> {
    this.certificateFingerprint = fingerprintOf(this.tls.cert.toString());
    const handlers = {
      Join: unary((request: JoinRequest__Output) => this.join(request)),
      RequestApproval: (call: Parameters<JoinRequests['serve']>[0]) => this.joinRequests.serve(call),
      Attest: unary((request: AttestRequest__Output) => this.joinRequests.prove(request)),
    };
    // The limiter caps unauthenticated connections. Clients never authenticate by certificate here, so each
    // connection counts toward the cap until the connection closes. A machine sends only one request.
    const connectionLimiter = new HandshakeLimiter(MAX_CONNECTIONS);
    const listener = createTlsServer({
      // Include the CA certificate in the chain, because a joining machine knows only the CA's fingerprint.
      cert: Buffer.concat([this.tls.cert, this.tls.ca]),
      key: this.tls.key,
      ALPNProtocols: ['h2'],
    });
    listener.on('connection', (socket: Socket) => {
      connectionLimiter.add(socket);
      this.sockets.add(socket.once('close', () => this.sockets.delete(socket)));
    });
    listener.on('secureConnection', (socket) => serveJoinSession(socket, handlers));
    this.listener = listener;
    try {
      await new Promise<void>((resolve, reject) =>
        listener.once('error', reject).listen(this.port, this.agent.peers.self.address, resolve),
      );
    } catch (error) {
      this.close();
      throw error;
    }
  }

  private async join({
    token,
    proof,
    csr,
    name,
    address,
    port,
    rootless,
    ...caller
  }: JoinRequest__Output): Promise<JoinReply> {
    const claim = { requestPem: csr, name, address, port };
    const validKey = this.authority.tokens.keyOf(token, Date.now());
    const retired = this.authority.tokens.findRetired(token);
    const key = validKey ?? retired?.key;
    if (
      key === undefined ||
      proof.length !== PROOF_BYTES ||
      !verifyProof(Buffer.from(proof), key, this.certificateFingerprint, claim)
    ) {
      this.logRejectedToken(token, name);
      return { refusal: toRefusalMessage(TOKEN_REFUSED) };
    }
    const obstacle =
      retired === undefined
        ? findIncompatibility(
            caller,
            { timeMs: Date.now(), version: this.version },
            this.agent.peers.self.name,
          )
        : refusal(retired.reason);
    if (obstacle !== undefined) return { refusal: toRefusalMessage(obstacle) };
    const admission = await this.authority.admit(token, { ...claim, isRootless: rootless }, new Date());
    if (admission.ok) this.onAdmitted();
    return admission.ok ? admission.value : { refusal: toRefusalMessage(admission.error) };
  }

  // Rate-limited, because any machine on the network can send requests and the log may be stored in RAM.
  private logRejectedToken(token: string, name: string): void {
    const nowMs = performance.now();
    if (nowMs - this.lastRejectionLogMs < REJECTION_LOG_INTERVAL_MS) return;
    this.lastRejectionLogMs = nowMs;
    this.agent.log.warn(
      { token: token.slice(0, 16), name: name.slice(0, 64) },
      'rejected a join with an invalid token',
    );
  }
}
