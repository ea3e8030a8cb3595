// The proof that a renewal request comes from the key of a node's latest certificate. The TLS connection cannot
// give that proof, because a connection may be older than the certificate.
import { sign, verify, X509Certificate } from 'node:crypto';
import type { RenewRequest__Output } from '../../../proto';

// The prefix keeps the signature from being valid for any other statement that a node signs.
const payloadOf = (csr: string): Buffer => Buffer.from(JSON.stringify(['krg certificate renewal', csr]));

/** Builds a renewal request from a PEM certificate signing request and the node's current private key. */
export function signRenewal(csr: string, currentKeyPem: string | Buffer): RenewRequest__Output {
  return { csr, signature: sign('sha256', payloadOf(csr), currentKeyPem) };
}

/** Returns whether the key of the certificate signed the request. */
export function isRenewalSignedBy({ csr, signature }: RenewRequest__Output, certPem: string): boolean {
  return verify('sha256', payloadOf(csr), new X509Certificate(certPem).publicKey, signature);
}
