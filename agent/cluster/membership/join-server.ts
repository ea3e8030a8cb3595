// The TLS port where machines join the cluster, next to that of the nodes. It asks for no certificate and is open only
// while a token is good or machines may ask without one; who has not proved that he knows one is told nothing.
import type { Socket } from 'node:net';
import { createServer, type Server as TlsServer } from 'node:tls';
import { loadPackageDefinition, Server, ServerCredentials } from '@grpc/grpc-js';
import {
  packageDefinition,
  type JoinHandlers,
  type JoinPackage,
  type JoinReply,
  type JoinRequest__Output,
} from '../../../proto';
import type { JoinRequests } from './join-requests';
import type { ClusterContext } from './cluster-context';
import { Announcement } from './mdns-announcement';
import { TOKEN_REFUSED, type Authority } from './authority';
import { fingerprintOf } from '../rpc/member-certificate';
import { guardMessages } from '../rpc/message-validation';
import { toRefusalMessage, type TlsFiles } from '../rpc/peer-client';
import { HANDSHAKE_TIMEOUT_MS } from '../rpc/peer-listener';
import { HandshakeLimiter } from '../rpc/handshake-limiter';
import { verifyProof } from './token-format';
import { addServices, unary, type MethodsOf } from '../rpc/handlers';

type Dependencies = Pick<ClusterContext, 'config' | 'log' | 'peers'>;

/** The port for joining is this much above that of the nodes. */
export const JOIN_PORT_OFFSET = 1;

const MAX_MESSAGE_BYTES = 64 << 10; // a request has about one kilobyte
const MAX_STREAMS = 16;
const MAX_CONNECTIONS = 512; // all machines of a cluster, those that wait and those that come back to ask again
/** Who asks may wait for hours, and be switched off meanwhile. */
const KEEPALIVE_OPTIONS = { 'grpc.keepalive_time_ms': 4000, 'grpc.keepalive_timeout_ms': 3000 };
const PROOF_BYTES = 32;
const REJECTION_LOG_INTERVAL_MS = 10_000;

export class JoinServer {
  private server: Server | undefined;
  private listener: TlsServer | undefined;
  private lastRejectionLogMs = -Infinity;
  private readonly announcement: Announcement;
  /**
   * By which it is known on the port that is open, which a renewal does not change until that is opened anew.
   */
  private certificateFingerprint: Buffer = Buffer.alloc(0);

  /** `admitted` is called when another machine was taken in. */
  constructor(
    private readonly agent: Dependencies,
    private readonly authority: Authority,
    private readonly joinRequests: JoinRequests,
    private readonly tls: TlsFiles,
    private readonly onAdmitted: () => void,
  ) {
    this.announcement = new Announcement(
      { address: agent.peers.self.address, joinPort: this.port, authorityPem: tls.ca.toString() },
      (error) =>
        agent.log.warn(
          { error: String(error) },
          'mDNS announcement failed; krgadm discover will not find this cluster',
        ),
    );
  }

  get port(): number {
    return this.agent.peers.self.port + JOIN_PORT_OFFSET;
  }

  /** What machines are told to dial. */
  get address(): string {
    return `${this.agent.peers.self.address}:${this.port}`;
  }

  /**
   * Opens or closes the port, as there are tokens and machines may ask. Periodic, and to be called when that changes.
   * Rejects when the port is somebody else's.
   */
  async syncPort(): Promise<void> {
    const shouldListen = this.joinRequests.isAllowed || this.authority.tokens.hasValidToken(Date.now());
    if (!this.certificateFingerprint.equals(fingerprintOf(this.tls.cert.toString()))) this.close(); // it was renewed
    if (shouldListen && this.server === undefined) await this.open();
    else if (!shouldListen) this.close();
    this.announcement.setEnabled(shouldListen && this.agent.config.join.announce);
  }

  close(): void {
    this.announcement.close();
    this.listener?.close();
    this.server?.forceShutdown();
    this.listener = this.server = undefined;
  }

  private async open(): Promise<void> {
    const server = new Server({
      interceptors: [guardMessages('Join')],
      'grpc.max_receive_message_length': MAX_MESSAGE_BYTES,
      'grpc.max_concurrent_streams': MAX_STREAMS,
      ...KEEPALIVE_OPTIONS,
    });
    this.server = server;
    this.certificateFingerprint = fingerprintOf(this.tls.cert.toString());
    const definition = loadPackageDefinition(packageDefinition) as unknown as JoinPackage;
    const createPeerHandlers: MethodsOf<JoinHandlers> = {
      Join: unary((request) => this.join(request)),
      RequestApproval: (call) => this.joinRequests.serve(call),
      Attest: unary((request) => this.joinRequests.prove(request)),
    };
    addServices(server, [{ service: definition.krg.Join.service, createPeerHandlers }]);
    const injector = server.createConnectionInjector(ServerCredentials.createInsecure());
    const connectionLimiter = new HandshakeLimiter(MAX_CONNECTIONS); // as long as they are here: a machine asks once
    const listener = createServer({
      // so that a machine that knows only the fingerprint of the authority sees it
      cert: Buffer.concat([this.tls.cert, this.tls.ca]),
      key: this.tls.key,
      minVersion: 'TLSv1.3',
      ALPNProtocols: ['h2'],
      handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
    });
    listener.on('connection', (socket: Socket) => connectionLimiter.add(socket));
    listener.on('secureConnection', (socket) => injector.injectConnection(socket));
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
  }: JoinRequest__Output): Promise<JoinReply> {
    const claim = { requestPem: csr, name, address, port };
    const key = this.authority.tokens.keyOf(token, Date.now());
    if (
      key === undefined ||
      proof.length !== PROOF_BYTES ||
      !verifyProof(Buffer.from(proof), key, this.certificateFingerprint, claim)
    ) {
      this.logRejectedToken(token, name);
      return { refusal: toRefusalMessage(TOKEN_REFUSED) };
    }
    const admission = await this.authority.admit(token, { ...claim, tasks: rootless }, new Date());
    if (admission.ok) this.onAdmitted();
    return admission.ok ? admission.value : { refusal: toRefusalMessage(admission.error) };
  }

  // Anybody in the network can ask, and the log may lie in memory.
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
