// The TLS parameters of the connections between agents.
import type { SecureContextOptions } from 'node:tls';

const hasHybridKeyExchange = process.versions.openssl.localeCompare('3.5', 'en', { numeric: true }) >= 0;

/** By default, OpenSSL lets a peer choose a key exchange as slow as Diffie-Hellman with 8192 bits. */
export const TLS_PARAMETERS: SecureContextOptions = {
  minVersion: 'TLSv1.3',
  ecdhCurve: `${hasHybridKeyExchange ? '*X25519MLKEM768:*' : ''}X25519:P-256`,
};
