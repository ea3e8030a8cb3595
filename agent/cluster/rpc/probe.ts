// Opens a TLS connection for diagnosis. Unlike a gRPC client, a probe reports the exact cause of a failure,
// and leaves the verification of the server's certificate to the caller.
import type { X509Certificate } from 'node:crypto';
import { connect, type SecureContext, type TLSSocket } from 'node:tls';
import { TLS_PARAMETERS } from './tls-parameters';
import { classifyConnectionError, type ConnectionFailure } from '../../../proto/connection-failure';
import { commonNameIn, isSameHolder, memberOf, type NamedMember } from './member-names';
import { isIssuedBy } from './member-certificate';

/** Long enough for two retransmissions of a lost SYN, which Linux sends after 1 s and 3 s. */
export const PROBE_TIMEOUT_MS = 4000;

/** An open connection to a server that has not been verified, or the cause of the failure. */
export type Probe =
  | { readonly socket: TLSSocket; readonly failure?: undefined }
  | { readonly socket?: undefined; readonly failure: ConnectionFailure };

/**
 * Connects to a port and completes the TLS handshake. Never rejects. The caller must destroy the socket.
 *
 * @param secureContext the client certificate to present, if any
 */
export function probe(
  host: string,
  port: number,
  secureContext?: SecureContext,
  timeoutMs = PROBE_TIMEOUT_MS,
): Promise<Probe> {
  const socket = connect({
    host,
    port,
    rejectUnauthorized: false,
    ...TLS_PARAMETERS,
    ALPNProtocols: ['h2'],
    ...(secureContext && { secureContext }),
  });
  return new Promise((resolve) => {
    let stalledAt: ConnectionFailure = /^[\d.]+$/.test(host) ? 'timeout' : 'dns';
    const timer = setTimeout(() => fail(stalledAt), timeoutMs);
    const fail = (failure: ConnectionFailure): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve({ failure });
    };
    socket.once('lookup', () => (stalledAt = 'timeout'));
    socket.once('connect', () => {
      stalledAt = 'silent';
      timer.refresh();
    });
    socket.on('error', ({ code, message, syscall }: NodeJS.ErrnoException) => {
      // While no agent runs, krg-dispatch keeps the port, and refuses the handshake with a TCP reset.
      const isReset = code === 'ECONNRESET' && syscall !== undefined;
      fail(isReset ? 'refused' : classifyConnectionError(code ?? message));
    });
    socket.once('secureConnect', () => {
      clearTimeout(timer);
      resolve({ socket });
    });
  });
}

/**
 * Returns whether the CA issued the certificate to the member. Ignores the validity period, so that a node
 * with a wrong clock can still be examined.
 */
export function isCertificateOf(
  member: NamedMember,
  certificate: X509Certificate,
  authority: X509Certificate,
): boolean {
  const subject = memberOf(commonNameIn(certificate.subject));
  return isIssuedBy(authority, certificate) && subject !== undefined && isSameHolder(subject, member);
}
