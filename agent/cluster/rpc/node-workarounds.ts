// The workarounds for faults of Node.js that a machine could exploit before it has been authenticated. Both kinds of agent install them.
import { releaseClosedSessions } from './closed-sessions';
import { omitPeerIssuers } from './peer-certificates';
import { guardTlsInput } from './tls-input-guard';

/** Call once, before the first TLS connection. */
export function installNodeWorkarounds(): void {
  guardTlsInput();
  releaseClosedSessions();
  omitPeerIssuers();
}
