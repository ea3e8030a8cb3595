// Renewal of the certificate of this node by the authority, with a new key, over the connection between the
// two. It begins with a third of the lifetime left, early enough for an authority that is away for months.
import { legacyRefuse, type Result } from '../../proto/errors';
import type { ClusterAgent } from './cluster-agent';
import type { Authority } from './authority';
import { refusalIn } from '../cluster/peer-client';

const ASK_LIMIT_MS = 15_000;
const LIFE_USED = 2 / 3; // four months of a year are left: nobody is away for so long unnoticed
const WARN_MS = 14 * 86_400_000; // from then on it is said in the journal, at each try

/** Whether it is time for another certificate. Times are Unix times in ms. */
export function isRenewalDue(sinceMs: number, untilMs: number, nowMs: number): boolean {
  return nowMs >= sinceMs + LIFE_USED * (untilMs - sinceMs);
}

export class Renewal {
  constructor(
    private readonly agent: ClusterAgent,
    private readonly authority: Authority | undefined,
  ) {}

  /** Looks whether it is time, and does it. Periodic. */
  async look(nowMs: number): Promise<void> {
    const { identity, journal, log, peers, roster } = this.agent;
    identity.look();
    const { validFrom, validTo } = identity.certificate;
    if (
      roster === undefined ||
      roster.isRemoved(peers.self.id) ||
      !isRenewalDue(Date.parse(validFrom), Date.parse(validTo), nowMs)
    )
      return;
    const renewed = await this.renew(nowMs);
    if (renewed.ok)
      return journal.add('node', `${peers.self.name} has another certificate, good until ${renewed.value}`);
    log.warn({ sentence: renewed.error.sentence, validTo }, 'the certificate of this node was not renewed');
    if (Date.parse(validTo) - nowMs < WARN_MS)
      journal.add(
        'error',
        `the certificate of ${peers.self.name} expires on ${validTo} and was not renewed: ${renewed.error.sentence}`,
      );
  }

  private async renew(nowMs: number): Promise<Result<string>> {
    // Loaded late: its libraries take memory that an agent needs once a year.
    // oxlint-disable-next-line typescript/no-require-imports
    const certificates = require('../cluster/certificates') as typeof import('../cluster/certificates');
    const { identity, roster } = this.agent;
    const { requestPem, keyPem } = await certificates.requestCertificate();
    const issued = await this.ask(requestPem, nowMs);
    if (!issued.ok) return issued;
    if (!identity.take(issued.value, keyPem))
      return legacyRefuse('failed', 'the answer is not a later certificate for this node');
    roster?.meet(issued.value);
    return { ok: true, value: identity.certificate.validTo };
  }

  private async ask(requestPem: string, nowMs: number): Promise<Result<string>> {
    const { peers } = this.agent;
    if (this.authority !== undefined) return this.authority.renew(peers.self.id, requestPem, new Date(nowMs)); // the first node has the authority
    const reply = await peers.ask(1, 'Renew', { request: requestPem }, ASK_LIMIT_MS);
    if (!reply.ok) return reply;
    const refusal = refusalIn(reply.value);
    return refusal === undefined
      ? { ok: true, value: reply.value.certificate }
      : { ok: false, error: refusal };
  }
}
