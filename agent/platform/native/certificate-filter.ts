// Loads the addon that rejects certificates whose decoding would stall the agent in a TLS handshake
// (native/transport/certificate-filter/addon.c).
import { join } from 'node:path';

/**
 * Filters the certificates in all TLS contexts that this process creates afterwards.
 *
 * @throws if the addon cannot be loaded
 */
export function loadCertificateFilter(nativeDirectory: string): void {
  process.dlopen({ exports: {} }, join(nativeDirectory, 'krg-certificate-filter.node'));
}

/** Loads the filter if possible, for an agent that needs only Node.js. Returns the error message otherwise. */
export function tryLoadCertificateFilter(nativeDirectory: string): string | undefined {
  try {
    loadCertificateFilter(nativeDirectory);
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}
