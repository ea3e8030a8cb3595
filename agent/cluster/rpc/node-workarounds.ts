// The workarounds for faults of Node.js that only a long-running process needs. Both kinds of agent install them.
import { releaseClosedSessions } from './closed-sessions';
import { guardTlsInput } from './tls-input-guard';

/** Call once, before the first TLS connection. */
export function installNodeWorkarounds(): void {
  guardTlsInput();
  releaseClosedSessions();
}
