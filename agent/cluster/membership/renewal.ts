// Renews this node's certificate, with a new key, by calling the certificate authority over the
// ordinary peer connection. Renewal starts when a third of the lifetime remains, which tolerates a CA node
// that is down for months.
import type { RenewRequest__Output } from '../../../proto';
import { refuse, type Result } from '../../../proto/errors';
import type { ClusterContext } from './cluster-context';
import type { Authority } from './authority';
import { signRenewal } from './renewal-signature';
import { refusalIn } from '../rpc/peer-client';

type Dependencies = Pick<ClusterContext, 'identity' | 'journal' | 'log' | 'peers' | 'roster'>;

const RENEW_TIMEOUT_MS = 15_000;
// Leaves four months of a one-year certificate. No outage of that length goes unnoticed.
const RENEW_AT_FRACTION = 2 / 3;
// Within this time of expiry, every failed attempt is logged to the journal.
const WARN_BEFORE_EXPIRY_MS = 14 * 86_400_000;

/** Returns whether a certificate is old enough to renew. All arguments are Unix times in milliseconds. */
export function isRenewalDue(validFromMs: number, expiresMs: number, nowMs: number): boolean {
  return nowMs >= validFromMs + RENEW_AT_FRACTION * (expiresMs - validFromMs);
}

export class CertificateRenewal {
  /** @param localAuthority returns the certificate authority if this node runs it */
  constructor(
    private readonly agent: Dependencies,
    private readonly localAuthority: () => Authority | undefined,
  ) {}

  /** Reloads the certificate from disk, and renews the certificate if renewal is due. Called periodically. */
  async renewIfDue(nowMs: number): Promise<void> {
    const { identity, journal, log, peers, roster } = this.agent;
    identity.reload();
    const { validFrom, validTo } = identity.certificate;
    if (
      roster === undefined ||
      peers.isSelfRemoved ||
      !isRenewalDue(Date.parse(validFrom), Date.parse(validTo), nowMs)
    )
      return;
    const renewed = await this.renew(nowMs);
    if (renewed.ok)
      return journal.add('node', `certificate of ${peers.self.name} renewed, valid until ${renewed.value}`);
    log.warn({ error: renewed.error.message, validTo }, 'certificate renewal failed');
    const isKeyMisused = renewed.error.code === 'renewal-superseded';
    if (isKeyMisused || Date.parse(validTo) - nowMs < WARN_BEFORE_EXPIRY_MS)
      journal.add(
        'error',
        `the certificate of ${peers.self.name} expires on ${validTo} and was not renewed: ${renewed.error.message}`,
      );
  }

  private async renew(nowMs: number): Promise<Result<string>> {
    // Loaded lazily, because the X.509 libraries use memory and most agents need them only for a renewal.
    // oxlint-disable-next-line typescript/no-require-imports
    const certificates = require('../rpc/certificates') as typeof import('../rpc/certificates');
    const { identity, roster } = this.agent;
    const { requestPem, keyPem } = await certificates.createSigningRequest(identity.readNextKey());
    identity.storeNextKey(keyPem);
    const issued = await this.requestRenewal(signRenewal(requestPem, identity.key), nowMs);
    if (!issued.ok) return issued;
    if (!identity.install(issued.value, keyPem)) return refuse('renewed-certificate-invalid');
    roster?.addCertificate(issued.value);
    return { ok: true, value: identity.certificate.validTo };
  }

  private async requestRenewal(request: RenewRequest__Output, nowMs: number): Promise<Result<string>> {
    const { peers, roster } = this.agent;
    const authority = this.localAuthority();
    if (authority !== undefined) return authority.renew(peers.self.id, request, new Date(nowMs));
    const reply = await peers.call(roster?.authority.node ?? 1, 'Renew', request, RENEW_TIMEOUT_MS);
    if (!reply.ok) return reply;
    const refusal = refusalIn(reply.value);
    return refusal === undefined
      ? { ok: true, value: reply.value.certificate }
      : { ok: false, error: refusal };
  }
}
