// The authority of the cluster, on the one node that has its key: gives out ids and certificates, and removes
// nodes. While that node is down nobody joins and nobody is removed; everything else goes on.
import { createHash, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { JoinReply } from '../../../proto';
import { ok, refusal, refuse, type Refusal, type Refused, type Result } from '../../../proto/errors';
import { maxNodes } from '../../../proto/pid';
import type { ClusterContext } from './cluster-context';
import { JoinTokens } from './join-tokens';
import { fingerprintOf, isMemberAddress, isMemberName } from '../rpc/member-certificate';
import { kindOf, type ClusterNode, type MemberKind, type Owner } from '../rpc/member-names';
import { RecordStore } from '../../platform/daemon/record-store';
import { signRemoval, type SignedRemoval } from '../rpc/signed-removal';
import type { Roster } from '../rpc/roster';
import type { JoinClaim } from './token-format';

type Dependencies = Pick<ClusterContext, 'config' | 'gossip' | 'journal' | 'peers'>;

/** What a machine or an agent says of itself when it joins. */
export interface AdmissionClaim extends JoinClaim {
  /** It is the agent of a user, to host his tasks in a cluster of machines. */
  readonly tasks: boolean;
  /** It is the machine of this node, which has come back with nothing, and becomes that again. */
  readonly previousId?: number;
}

/** What a machine is told whose token is not good; the same whatever is wrong with it. */
export const TOKEN_REFUSED: Refusal = refusal('token-rejected');

// Loaded late: its libraries take memory that most agents never need.
function loadCertificateModule(): typeof import('../rpc/certificates') {
  // oxlint-disable-next-line typescript/no-require-imports
  return require('../rpc/certificates') as typeof import('../rpc/certificates');
}

export class Authority {
  readonly tokens: JoinTokens;
  private readonly certPem: string;
  private readonly ids: RecordStore<number>;
  private admissionQueue: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly agent: Dependencies,
    private readonly roster: Roster,
    private readonly keyFile: string,
  ) {
    const { config } = agent;
    const lib = join(config.paths.lib, 'authority');
    this.certPem = readFileSync(config.tls.ca, 'utf8');
    this.tokens = new JoinTokens(join(lib, 'tokens'), fingerprintOf(this.certPem));
    this.ids = new RecordStore(join(lib, 'ids'), 'power');
  }

  /**
   * Takes a machine into the cluster that has proved that it knows the token. One after the other: an id is
   * given out once.
   */
  admit(tokenId: string, claim: AdmissionClaim, now: Date): Promise<Result<JoinReply>> {
    const admitted = this.admissionQueue.then(() => this.admitNow(tokenId, claim, now));
    this.admissionQueue = admitted.catch(() => undefined);
    return admitted;
  }

  /** The authority's word that a node does not belong to the cluster any more; nobody has heard it yet. */
  createRemoval(node: number): SignedRemoval {
    return signRemoval(node, new X509Certificate(this.certPem), readFileSync(this.keyFile, 'utf8'));
  }

  /**
   * Another certificate for a node that belongs to the cluster, as what it is known; for another key, which
   * makes one that leaked from a backup worthless.
   */
  async renew(node: number, requestPem: string, now: Date): Promise<Result<string>> {
    const member = this.roster.nodes.find(({ id }) => id === node);
    if (member === undefined) return refuse('renewal-not-member', { node });
    const { certifyNode, parseSigningRequest } = loadCertificateModule();
    const request = await parseSigningRequest(requestPem);
    if (request === undefined) return refuse('invalid-signing-request');
    const certPem = await certifyNode(
      this.signer(),
      {
        nodeId: node,
        nodeName: member.name,
        address: member.address,
        port: member.port,
        kind: kindOf(member),
      },
      request.key,
      now,
    );
    this.roster.addCertificate(certPem);
    return ok(certPem);
  }

  private signer(): { readonly certPem: string; readonly keyPem: string } {
    return { certPem: this.certPem, keyPem: readFileSync(this.keyFile, 'utf8') };
  }

  private async admitNow(tokenId: string, claim: AdmissionClaim, now: Date): Promise<Result<JoinReply>> {
    const { certifyNode, parseSigningRequest } = loadCertificateModule();
    const request = await parseSigningRequest(claim.requestPem);
    if (request === undefined) return refuse('invalid-signing-request');
    const existing = this.roster.nodes.find(({ certPem }) =>
      new X509Certificate(certPem).publicKey.export({ type: 'spki', format: 'der' }).equals(request.spki),
    );
    // the answer was lost, and it asks again
    if (existing !== undefined && claim.previousId === undefined)
      return ok(this.joinReply(existing.id, existing.certPem));
    const kind = this.tokens.kindOf(tokenId, now.getTime());
    const checkClaim = checkTokenKind(claim, kind.owner) ?? this.checkClaim(claim);
    if (checkClaim !== undefined) return checkClaim;
    const id = claim.previousId ?? 1 + Math.max(this.roster.lastId, this.ids.readAll()[0] ?? 1);
    if (id > maxNodes()) return refuse('node-ids-exhausted', { max: maxNodes() });
    if (!this.tokens.use(tokenId, createHash('sha256').update(request.spki).digest('hex'), now.getTime()))
      return { ok: false, error: TOKEN_REFUSED };
    if (claim.previousId === undefined) this.ids.write(1, id); // before anybody hears of it
    const certPem = await certifyNode(
      this.signer(),
      { nodeId: id, nodeName: claim.name, address: claim.address, port: claim.port, kind },
      request.key,
      now,
    );
    this.roster.addCertificate(certPem);
    this.agent.journal.add(
      'node',
      `${claim.name} (${claim.address}:${claim.port}) joined as ${describeMember(id, kind)} with token ${tokenId}`,
    );
    return ok(this.joinReply(id, certPem));
  }

  private checkClaim(claim: AdmissionClaim): Result<never> | undefined {
    const checkClaim = validateClaim(claim);
    if (checkClaim !== undefined) return checkClaim;
    const { name, address, port } = claim;
    const members = this.agent.peers.members.filter(({ id }) => id !== claim.previousId);
    if (members.some((node) => node.name === name)) return refuse('node-name-in-use', { name });
    const addressOwner = members.find(
      (node) => node.address === address && node.port === port && !this.isOfflineUntrusted(node),
    );
    return addressOwner === undefined
      ? undefined
      : refuse('node-address-in-use', { address, port, node: addressOwner.name });
  }

  // Its address may have been given to another machine meanwhile, and it gets a certificate for its next one.
  private isOfflineUntrusted({ id, isUntrusted }: ClusterNode): boolean {
    return (
      isUntrusted === true && ['dead', 'left'].includes(this.agent.gossip.failureDetector.statusOf(id) ?? '')
    );
  }

  private joinReply(id: number, certificate: string): JoinReply {
    return { id, certificate, roster: this.roster.toMessage() };
  }
}

/** Why a machine cannot be called so, or be there; undefined: it can. */
export function validateClaim({ name, address, port }: Omit<JoinClaim, 'requestPem'>): Refused | undefined {
  if (!isMemberName(name)) return refuse('invalid-node-name', { name: JSON.stringify(name.slice(0, 64)) });
  if (!isMemberAddress(address) || !(port >= 1 && port <= 65_535))
    return refuse('invalid-node-endpoint', { address: JSON.stringify(address.slice(0, 64)), port });
  return undefined;
}

function describeMember(id: number, { owner, isUntrusted }: MemberKind): string {
  if (owner !== undefined) return `rootless node ${id} of user ${owner.uid}`;
  return isUntrusted === true ? `untrusted node ${id}` : `node ${id}`;
}

// A token says what it takes in, and the certificate what its holder is believed; the wrong one would make a
// machine that hosts nothing.
function checkTokenKind({ tasks }: AdmissionClaim, owner: Owner | undefined): Result<never> | undefined {
  if (tasks === (owner !== undefined)) return undefined;
  if (tasks) return refuse('token-not-for-rootless');
  return refuse('token-for-rootless', { uid: owner?.uid ?? 0 });
}
