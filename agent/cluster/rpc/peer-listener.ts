// The port of an agent: one TLS server for other agents' calls and their relays, told apart by what the
// client asks for (ALPN).
import { X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import { createServer, type SecureContextOptions, type TLSSocket } from 'node:tls';
import type { Identity } from './identity';
import { commonNameIn, memberOf, type MemberKind, type NamedMember } from './member-names';
import { RELAY_PROTOCOL } from './relay-socket';
import { ConnectionCounter } from '../../platform/native/peer-credentials';
import type { Roster } from './roster';
import { HandshakeLimiter } from './handshake-limiter';
import type { TlsFiles } from './peer-client';

const RPC_PROTOCOL = 'h2';
// then the kernel asks, which wakes nobody, whether there is still somebody at the other end of an idle
// connection
const KEEPALIVE_IDLE_MS = 60_000;
/** A node has shown its certificate within milliseconds. */
export const HANDSHAKE_TIMEOUT_MS = 5000;

export interface PeerListener {
  close(): void;
}

interface ConnectionHandlers {
  readonly call: (socket: TLSSocket, isRestricted: boolean) => void;
  readonly relay: (socket: TLSSocket, node: number) => void;
}

function contextOf({ ca, cert, key }: TlsFiles): SecureContextOptions {
  return { ca, cert, key, minVersion: 'TLSv1.3' };
}

/**
 * Listens for nodes of the cluster; whoever has no certificate of its authority, or was removed, is not let
 * in. A node that the roster does not know yet is entered into it: its certificate says all there is to say.
 * Resolves when the port is bound.
 */
export async function listenForPeers(
  address: string,
  port: number,
  tls: TlsFiles | Identity,
  roster: Roster | undefined,
  handlers: ConnectionHandlers,
): Promise<PeerListener> {
  const openSockets = new Set<Socket>();
  const handshakeLimiter = new HandshakeLimiter();
  const [rootlessCounter, untrustedCounter] = [new ConnectionCounter(), new ConnectionCounter()];
  const nodeBySocket = new Map<TLSSocket, number>();
  /** Of members that others can have say anything: they say little at a time. */
  const restrictedSockets = new WeakSet<TLSSocket>();
  const self = memberOf(commonNameIn(new X509Certificate(tls.cert).subject))?.id;
  const admitByKind = (socket: TLSSocket, node: number, { owner, isUntrusted }: MemberKind): boolean => {
    const [counter, caller] =
      isUntrusted === true ? [untrustedCounter, { uid: node }] : [rootlessCounter, owner];
    if (caller === undefined) return true;
    if (socket.alpnProtocol === RELAY_PROTOCOL) return false; // no program of theirs is away
    restrictedSockets.add(socket);
    socket.once('close', () => counter.release(caller));
    return counter.acquire(caller) === 'accept';
  };
  const admitPeer = (socket: TLSSocket): boolean => {
    // who goes on with an earlier session shows nothing, and nobody looks whether he still could
    if (socket.isSessionReused()) return false;
    const certificate = socket.getPeerX509Certificate();
    const { id: node, ...kind }: Partial<NamedMember> =
      memberOf(socket.getPeerCertificate().subject?.CN) ?? {};
    if (certificate === undefined || node === undefined || tls.isRemoved?.(node) === true) return false;
    if (node !== self && !admitByKind(socket, node, kind)) return false;
    roster?.addCertificate(certificate.toString());
    nodeBySocket.set(socket, node);
    socket.once('close', () => nodeBySocket.delete(socket));
    return true;
  };
  const server = createServer({
    ...contextOf(tls),
    requestCert: true,
    rejectUnauthorized: true,
    ALPNProtocols: [RELAY_PROTOCOL, RPC_PROTOCOL],
    keepAlive: true,
    keepAliveInitialDelay: KEEPALIVE_IDLE_MS,
    handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
  });
  // open connections go on as they are
  if ('on' in tls) tls.on('changed', () => server.setSecureContext(contextOf(tls)));
  server.on('connection', (socket: Socket) => {
    openSockets.add(socket);
    socket.once('close', () => openSockets.delete(socket));
    handshakeLimiter.add(socket);
  });
  server.on('secureConnection', (socket) => {
    handshakeLimiter.remove(socket);
    if (!admitPeer(socket)) socket.destroy();
    else if (socket.alpnProtocol === RELAY_PROTOCOL) handlers.relay(socket, nodeBySocket.get(socket) ?? 0);
    else handlers.call(socket, restrictedSockets.has(socket));
  });
  roster?.on('removed', (removed) => {
    for (const [socket, node] of nodeBySocket)
      if (node === removed && tls.isRemoved?.(node) === true) socket.destroy();
  });
  await new Promise<void>((resolve, reject) => server.once('error', reject).listen(port, address, resolve));
  return {
    close: () => {
      server.close();
      for (const socket of openSockets) socket.destroy();
    },
  };
}
