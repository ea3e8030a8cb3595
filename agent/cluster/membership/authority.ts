// The cluster's certificate authority (CA), which runs in the agent of one node (authority-host.ts).
// The CA assigns node IDs, issues and renews certificates, and signs node removals. While that node is down,
// no node can join or be removed, but the rest of the cluster keeps working.
import { createHash, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { JoinReply, RenewRequest__Output } from '../../../proto';
import { ok, refusal, refuse, type Refusal, type Refused, type Result } from '../../../proto/errors';
import { maxNodes } from '../../../proto/pid';
import type { ClusterContext } from './cluster-context';
import { JoinTokens } from './join-tokens';
import { fingerprintOf, isMemberAddress, isMemberName } from '../rpc/member-certificate';
import { kindOf, tenureOf, type ClusterNode, type MemberKind, type Owner } from '../rpc/member-names';
import { RecordStore } from '../../platform/daemon/record-store';
import { accountNameOf } from '../../platform/linux/user-names';
import { signRemoval, type SignedRemoval } from '../rpc/roster-entries';
import type { Roster } from '../rpc/roster';
import { chooseNodeId } from './node-ids';
import { checkNameIsUnambiguous } from './node-names';
import { isRenewalSignedBy } from './renewal-signature';
import type { JoinClaim } from './token-format';

// Every node stores each new certificate on disk. An honest node renews once in eight months.
const MIN_RENEWAL_INTERVAL_MS = 3_600_000;

type Dependencies = Pick<ClusterContext, 'config' | 'gossip' | 'journal' | 'peers'>;

/** The data that a joining machine or rootless agent supplies about itself. */
export interface AdmissionClaim extends JoinClaim {
  /**
   * True for a rootless agent, which joins a cluster of root agents to run only one user's JavaScript tasks.
   */
  readonly isRootless: boolean;
  /** The node ID to reuse for a diskless machine that has rebooted and lost its key. */
  readonly previousId?: number;
}

/** The refusal for a caller that has not proved knowledge of a token. It does not reveal which IDs exist. */
export const TOKEN_REFUSED: Refusal = refusal('token-rejected');

// Loaded lazily, because the X.509 libraries use memory and most agents never need them.
function loadCertificateModule(): typeof import('../rpc/certificates') {
  // oxlint-disable-next-line typescript/no-require-imports
  return require('../rpc/certificates') as typeof import('../rpc/certificates');
}

export class Authority {
  readonly tokens: JoinTokens;
  private readonly certPem: string;
  private readonly ids: RecordStore<number>;
  /** The Unix time of each node's last renewal since this agent started, in milliseconds. */
  private readonly renewedMs = new Map<number, number>();
  private queue: Promise<unknown> = Promise.resolve();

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
   * Admits a machine that has already proved knowledge of the token. Admissions are serialized, so that no
   * node ID is assigned twice.
   */
  admit(tokenId: string, claim: AdmissionClaim, now: Date): Promise<Result<JoinReply>> {
    return this.serialize(() => this.admitNow(tokenId, claim, now));
  }

  /**
   * Signs a statement that the node is no longer a member. The caller must apply and distribute the
   * statement.
   */
  createRemoval(node: number): SignedRemoval {
    const tenure = tenureOf(this.roster.nodes.find(({ id }) => id === node));
    // Later than all other removals even if the clock was set back, because the times order the vacant IDs.
    const removedMs = Math.max(Date.now(), ...this.roster.latestRemovals.map((other) => other.removedMs + 1));
    return signRemoval({ node, tenure, removedMs }, new X509Certificate(this.certPem), this.signer().keyPem);
  }

  /**
   * Issues a new certificate to a member, with the name, address and kind that the roster records. The
   * certificate is for a new key, and only the key of the member's latest certificate can request one. A key
   * that leaked from a backup therefore expires with its certificate.
   */
  renew(node: number, request: RenewRequest__Output, now: Date): Promise<Result<string>> {
    return this.serialize(() => this.renewNow(node, request, now));
  }

  // An operation that fails early never yields, so a long queue would otherwise run in one turn of the event loop.
  private serialize<Value>(operation: () => Promise<Value>): Promise<Value> {
    const result = this.queue.then(() => nextTurn()).then(operation);
    this.queue = result.catch(() => undefined);
    return result;
  }

  private async renewNow(node: number, renewal: RenewRequest__Output, now: Date): Promise<Result<string>> {
    const member = this.roster.nodes.find(({ id }) => id === node);
    if (member === undefined) return refuse('renewal-not-member', { node });
    const { certifyNode, parseSigningRequest } = loadCertificateModule();
    const request = await parseSigningRequest(renewal.csr);
    if (request === undefined) return refuse('invalid-signing-request');
    // The node is retrying after a lost reply. The certificate is public, so the caller needs no proof.
    if (certifiesKey(member.certPem, request.spki)) return ok(member.certPem);
    if (!isRenewalSignedBy(renewal, member.certPem))
      return refuse('renewal-superseded', { node: member.name });
    if (Math.abs(now.getTime() - (this.renewedMs.get(node) ?? -Infinity)) < MIN_RENEWAL_INTERVAL_MS)
      return refuse('renewal-too-soon', { node: member.name });
    this.renewedMs.set(node, now.getTime());
    const { owner } = member;
    if (owner !== undefined && (await accountNameOf(owner.uid)) !== owner.userName)
      return refuse('renewal-owner-without-account', {
        node: member.name,
        name: owner.userName,
        uid: owner.uid,
      });
    const certPem = await certifyNode(
      this.signer(),
      {
        nodeId: node,
        nodeName: member.name,
        address: member.address,
        port: member.port,
        kind: kindOf(member),
        tenure: tenureOf(member),
      },
      request.key,
      now,
    );
    // The roster keeps only the newest certificate. An unrecorded certificate would be a second valid key.
    return this.roster.addCertificate(certPem) ? ok(certPem) : refuse('certificate-not-newer', { id: node });
  }

  private signer(): { readonly certPem: string; readonly keyPem: string } {
    return { certPem: this.certPem, keyPem: readFileSync(this.keyFile, 'utf8') };
  }

  private async admitNow(tokenId: string, claim: AdmissionClaim, now: Date): Promise<Result<JoinReply>> {
    const { certifyNode, parseSigningRequest } = loadCertificateModule();
    const request = await parseSigningRequest(claim.requestPem);
    if (request === undefined) return refuse('invalid-signing-request');
    const existing = this.roster.nodes.find(({ certPem }) => certifiesKey(certPem, request.spki));
    // The key is already in the roster, so the machine is retrying after a lost reply.
    if (existing !== undefined && claim.previousId === undefined)
      return ok(this.joinReply(existing.id, existing.certPem));
    const kind = this.tokens.kindOf(tokenId, now.getTime());
    const claimRefusal = checkTokenKind(claim, kind.owner) ?? this.checkClaim(claim, kind);
    if (claimRefusal !== undefined) return claimRefusal;
    const holder = this.chooseHolder(claim, now);
    if (holder === undefined) return refuse('node-ids-exhausted', { max: maxNodes() });
    const { id, tenure } = holder;
    if (!this.tokens.use(tokenId, createHash('sha256').update(request.spki).digest('hex'), now.getTime()))
      return refuse('token-used');
    // Persist the ID before any other node learns of it.
    if (id > this.lastId) this.ids.write(1, id);
    const certPem = await certifyNode(
      this.signer(),
      { nodeId: id, nodeName: claim.name, address: claim.address, port: claim.port, kind, tenure },
      request.key,
      now,
    );
    if (!this.roster.addCertificate(certPem)) return refuse('certificate-not-newer', { id });
    this.tokens.finishUse(tokenId, now.getTime()); // From now on, the roster recognizes a retry.
    this.agent.journal.add(
      'node',
      `${claim.name} (${claim.address}:${claim.port}) joined as ${describeMember(id, kind)} with token ${tokenId}`,
    );
    return ok(this.joinReply(id, certPem));
  }

  private get lastId(): number {
    return Math.max(this.roster.lastId, this.ids.readAll()[0] ?? 1);
  }

  private chooseHolder({ previousId }: AdmissionClaim, now: Date): ReturnType<typeof chooseNodeId> {
    const { nodes: members, latestRemovals: removals, authority } = this.roster;
    const previous = members.find(({ id }) => id === previousId);
    if (previous !== undefined) return { id: previous.id, tenure: tenureOf(previous) };
    const usage = { members, removals, lastId: this.lastId, maxId: maxNodes(), hasMoved: authority.term > 0 };
    return chooseNodeId(usage, now.getTime());
  }

  private checkClaim(claim: AdmissionClaim, kind: MemberKind): Result<never> | undefined {
    const obstacle = validateClaim(claim);
    if (obstacle !== undefined) return obstacle;
    const { name, address, port } = claim;
    const members = this.agent.peers.members.filter(({ id }) => id !== claim.previousId);
    if (members.some((node) => node.name === name)) return refuse('node-name-in-use', { name });
    // A rebooted machine may keep its name, even if a full node has announced a similar address since.
    const keepsName = this.roster.nodes.some((node) => node.id === claim.previousId && node.name === name);
    const ambiguity = keepsName ? undefined : checkNameIsUnambiguous({ ...kind, name, address }, members);
    if (ambiguity !== undefined) return ambiguity;
    const addressOwner = members.find(
      (node) => node.address === address && node.port === port && this.holdsAddress(node),
    );
    return addressOwner === undefined
      ? undefined
      : refuse('node-address-in-use', { address, port, node: addressOwner.name });
  }

  // An offline node does not keep its address: DHCP may have given the address to another machine. The node
  // announces its new address when it returns. Neither does a node that does not answer at its address,
  // because any member can announce any address.
  private holdsAddress({ id }: ClusterNode): boolean {
    const { gossip, peers } = this.agent;
    return !['dead', 'left'].includes(gossip.failureDetector.statusOf(id) ?? '') && peers.isDialable(id);
  }

  private joinReply(id: number, certificate: string): JoinReply {
    return { id, certificate, roster: this.roster.toMessage(), users: this.agent.config.access.users };
  }
}

/** Returns a refusal if the claimed name, address or port is malformed, otherwise undefined. */
export function validateClaim({ name, address, port }: Omit<JoinClaim, 'requestPem'>): Refused | undefined {
  if (!isMemberName(name)) return refuse('invalid-node-name', { name: JSON.stringify(name.slice(0, 64)) });
  if (!isMemberAddress(address) || !(port >= 1 && port <= 65_535))
    return refuse('invalid-node-endpoint', { address: JSON.stringify(address.slice(0, 64)), port });
  return undefined;
}

function certifiesKey(certPem: string, spki: Buffer): boolean {
  return new X509Certificate(certPem).publicKey.export({ type: 'spki', format: 'der' }).equals(spki);
}

function describeMember(id: number, { owner, isWorker }: MemberKind): string {
  if (owner !== undefined) return `rootless node ${id} of user ${owner.uid}`;
  return isWorker === true ? `worker node ${id}` : `node ${id}`;
}

// Refuses a machine token that a rootless agent presents, and vice versa. The token determines the kind of
// certificate, and thus how far peers trust the holder. A mismatch would create a member that cannot run
// anything.
function checkTokenKind({ isRootless }: AdmissionClaim, owner: Owner | undefined): Result<never> | undefined {
  if (isRootless === (owner !== undefined)) return undefined;
  if (isRootless) return refuse('token-not-for-rootless');
  return refuse('token-for-rootless', { uid: owner?.uid ?? 0 });
}
