// The agent's TLS listener for other agents. One port carries both gRPC calls and relay connections, which
// forward a migrated process's streams and signals (relay-socket.ts). The client selects the protocol through
// ALPN. A root agent receives its connections from krg-dispatch, and a rootless agent binds the port itself.
import { X509Certificate } from 'node:crypto';
import { createServer as createTcpServer, type Socket } from 'node:net';
import type { SecureContextOptions, TLSSocket } from 'node:tls';
import type { Identity } from './identity';
import type { Refusal } from '../../../proto';
import type { Sender } from './gate';
import { commonNameIn, isFullNode, memberOf, whyRetiredName, type NamedMember } from './member-names';
import { RELAY_PROTOCOL } from './relay-socket';
import type { Roster } from './roster';
import { createTlsServer, HandshakeLimiter } from './handshake-limiter';
import { TLS_PARAMETERS } from './tls-parameters';
import type { TlsFiles } from './peer-client';
import { verifiedCertificateOf } from './peer-certificates';

const RPC_PROTOCOL = 'h2';
// After this idle time, TCP keepalive checks that the peer still exists. The kernel handles these probes
// without waking either agent.
const KEEPALIVE_IDLE_MS = 60_000;

export interface PeerListener {
  close(): void;
}

interface ConnectionHandlers {
  readonly call: (socket: TLSSocket, sender: Sender) => void;
  readonly relay: (socket: TLSSocket, node: number) => void;
  /** Called once for each certificate of a kind that earlier versions issued. */
  readonly retired?: (refusal: Refusal, address: string) => void;
}

function contextOf({ ca, cert, key }: TlsFiles): SecureContextOptions {
  return { ca, cert, key, ...TLS_PARAMETERS };
}

/** Starts passing TCP connections to `accept`. Rejects if the port cannot be bound. */
export type ConnectionSource = (accept: (socket: Socket) => void) => Promise<PeerListener>;

/** Returns a source that binds the port in this process. */
export function bindPort(address: string, port: number): ConnectionSource {
  return async (accept) => {
    const server = createTcpServer(accept);
    await new Promise<void>((resolve, reject) => server.once('error', reject).listen(port, address, resolve));
    return { close: () => void server.close() };
  };
}

/**
 * Listens for cluster members, and resolves when the port is bound. Rejects removed nodes and clients without
 * a certificate from the cluster's CA. A member that the roster does not list yet is added, because its
 * certificate is a complete roster entry.
 */
export async function listenForPeers(
  source: ConnectionSource,
  tls: TlsFiles | Identity,
  roster: Roster | undefined,
  handlers: ConnectionHandlers,
): Promise<PeerListener> {
  const openSockets = new Set<Socket>();
  const handshakeLimiter = new HandshakeLimiter();
  const reportedNames = new Set<unknown>();
  const nodeBySocket = new Map<TLSSocket, NamedMember>();
  const self = memberOf(commonNameIn(new X509Certificate(tls.cert).subject))?.id;
  const reportIfRetired = (
    commonName: string | string[] | undefined,
    { remoteAddress = '' }: Socket,
  ): void => {
    const reason = whyRetiredName(commonName);
    if (reason === undefined || reportedNames.has(commonName)) return;
    reportedNames.add(commonName);
    handlers.retired?.(reason, remoteAddress);
  };
  // A node trusts itself, but not whoever holds one of its former keys.
  const hasOwnKey = ({ publicKey }: X509Certificate): boolean =>
    publicKey.equals(new X509Certificate(tls.cert).publicKey);
  const admitPeer = (socket: TLSSocket): boolean => {
    // Reject resumed TLS sessions: the client presents no certificate, so nothing checks that the certificate
    // is still valid.
    if (socket.isSessionReused()) return false;
    const certificate = verifiedCertificateOf(socket);
    if (certificate === undefined) return false;
    const commonName = socket.getPeerCertificate().subject?.CN;
    const member = memberOf(commonName);
    if (member === undefined) return (reportIfRetired(commonName, socket), false);
    // First, because the certificate of an ID's next holder ends the membership of the previous holder.
    roster?.addCertificate(certificate.toString());
    if (tls.isRejected?.(member) === true) {
      roster?.reportRejected(certificate.toString(), socket.remoteAddress ?? '');
      return false;
    }
    if (!(member.id === self ? hasOwnKey(certificate) : mayUseProtocol(socket, member))) return false;
    nodeBySocket.set(socket, member);
    socket.once('close', () => nodeBySocket.delete(socket));
    return true;
  };
  const server = createTlsServer({
    ...contextOf(tls),
    requestCert: true,
    rejectUnauthorized: true,
    ALPNProtocols: [RELAY_PROTOCOL, RPC_PROTOCOL],
  });
  // A renewed certificate applies only to new connections.
  if ('on' in tls) tls.on('changed', () => server.setSecureContext(contextOf(tls)));
  server.on('secureConnection', (socket) => {
    handshakeLimiter.remove(socket);
    const member = admitPeer(socket) ? nodeBySocket.get(socket) : undefined;
    if (member === undefined) socket.destroy();
    else if (socket.alpnProtocol === RELAY_PROTOCOL) handlers.relay(socket, member.id);
    else handlers.call(socket, member.id === self || member.owner === undefined ? 'node' : 'other');
  });
  roster?.on('removed', () => {
    for (const [socket, member] of nodeBySocket) if (tls.isRejected?.(member) === true) socket.destroy();
  });
  const port = await source((socket) => {
    socket.setKeepAlive(true, KEEPALIVE_IDLE_MS);
    openSockets.add(socket);
    socket.once('close', () => openSockets.delete(socket));
    handshakeLimiter.add(socket);
    server.emit('connection', socket);
  });
  return {
    close: () => {
      port.close();
      for (const socket of openSockets) socket.destroy();
    },
  };
}

// Only a full node can be the home node of a migrated process, and only a home node dials a relay.
function mayUseProtocol(socket: TLSSocket, member: NamedMember): boolean {
  return socket.alpnProtocol !== RELAY_PROTOCOL || isFullNode(member);
}
