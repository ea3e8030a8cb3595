// Reads a peer's certificate without two faults of Node.js. `getPeerCertificate` has crashed earlier releases on a
// crafted extension, and so must see only what the CA has signed. `getPeerX509Certificate` leaks the peer's chain.
import { X509Certificate } from 'node:crypto';
import { TLSSocket, type PeerCertificate } from 'node:tls';

// Unlike `socket.authorized`, ignores the host name, and is valid before the event 'secureConnect'.
function isVerified(socket: TLSSocket): boolean {
  const { _handle: handle } = socket as unknown as { _handle: { verifyError(): Error | null } | null };
  return handle !== null && !handle.verifyError();
}

/** Returns the peer's own certificate if OpenSSL has verified that certificate, and otherwise undefined. */
export function verifiedCertificateOf(socket: TLSSocket): X509Certificate | undefined {
  const raw = isVerified(socket) ? socket.getPeerCertificate().raw : undefined;
  return raw && new X509Certificate(raw);
}

/**
 * Makes `getPeerCertificate(true)` omit the issuers of a verified certificate. `tls.connect` makes that call for
 * every connection, and a server can add certificates that the verification has not used.
 */
export function omitPeerIssuers(): void {
  const prototype = TLSSocket.prototype as {
    getPeerCertificate: (this: TLSSocket, isDetailed?: boolean) => PeerCertificate;
  };
  const { getPeerCertificate } = prototype;
  prototype.getPeerCertificate = function (isDetailed) {
    return getPeerCertificate.call(this, isDetailed === true && !isVerified(this));
  };
}
