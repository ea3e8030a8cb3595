// Handles requests that change the cluster's membership: join tokens, approval of join requests, node removal,
// certificate renewal, `krgadm ca` and `krgadm address`. Most of these requests need the cluster's certificate
// authority (CA). Nodes that do not run the CA refuse those requests, and name the node that does.
import {
  type AddressReply,
  type AddressRequest__Output,
  type AuthorityReply,
  type AuthorityRequest__Output,
  type Outcome,
  type PendingJoinsReply,
  type PendingJoinsRequest__Output,
  type BalanceReply,
  type Refusal,
  type RenewReply,
  type RenewRequest__Output,
  type TokenReply,
  type TokenRequest__Output,
} from '../../../proto';
import type { ClusterContext } from './cluster-context';
import type { AuthorityHost, AuthorityServices } from './authority-host';
import type { OwnAddress } from './own-address';
import type { JoinServer } from './join-server';
import { isRootlessAuthority } from './node-files';
import { fingerprintOf } from '../rpc/member-certificate';
import { isValidOwner, type Owner } from '../rpc/member-names';
import { toRefusalMessage } from '../rpc/peer-client';
import { failure, ok, refusal, refuse, refused, type Result } from '../../../proto/errors';
import { accountNameOf, groupNames } from '../../platform/linux/user-names';
import type { RosterExchange } from './roster-exchange';

type Dependencies = Pick<ClusterContext, 'identity' | 'journal' | 'peers' | 'roster'>;

export class AdminRequests {
  constructor(
    private readonly agent: Dependencies,
    private readonly exchange: RosterExchange,
    private readonly host: AuthorityHost | undefined,
    private readonly ownAddress: OwnAddress,
  ) {}

  async createToken({ hours, maxUses, uid, gid, worker }: TokenRequest__Output): Promise<TokenReply> {
    return this.withAuthority(async ({ authority, joinServer }) => {
      if ((uid !== 0 || worker) && isRootlessAuthority(this.agent.identity.ca.toString()))
        return {
          refusal: toRefusalMessage(
            refusal('token-option-in-rootless-cluster', { option: worker ? '--worker' : '--user' }),
          ),
        };
      const owner = uid === 0 ? ok(undefined) : await lookUpOwner(uid, gid);
      if (!owner.ok) return { refusal: toRefusalMessage(owner.error) };
      const token = authority.tokens.create(hours, maxUses, Date.now(), owner.value, worker);
      if (!token.ok) return { refusal: toRefusalMessage(token.error) };
      const portError = await syncJoinPort(joinServer);
      return portError === undefined
        ? { token: token.value, address: joinServer.address }
        : { refusal: toRefusalMessage(portError) };
    });
  }

  /**
   * Enables, disables, lists, approves or denies requests to join without a token. The reply includes the
   * join address and the CA fingerprint, which such machines need.
   */
  async manageJoinRequests(request: PendingJoinsRequest__Output): Promise<PendingJoinsReply> {
    return this.withAuthority(async ({ joinRequests, joinServer }) => {
      const result = await joinRequests.handle(request);
      if (!result.ok) return { refusal: toRefusalMessage(result.error) };
      const portError = await syncJoinPort(joinServer);
      if (portError !== undefined) return { refusal: toRefusalMessage(portError) };
      const authority = fingerprintOf(this.agent.identity.ca.toString()).toString('base64url');
      return { ...result.value, address: joinServer.address, authority };
    });
  }

  async listTokens(): Promise<TokenReply> {
    return this.withAuthority(async ({ authority }) => ({ tokens: authority.tokens.list(Date.now()) }));
  }

  async revokeToken(id: string): Promise<TokenReply> {
    return this.withAuthority(async ({ authority, joinServer }) => {
      const revoked = authority.tokens.revoke(id, Date.now());
      await joinServer.syncPort();
      return revoked.ok ? {} : { refusal: toRefusalMessage(revoked.error) };
    });
  }

  /**
   * Removes a node, which frees its ID. Reachable members reject the node immediately. The other members, which the
   * reply lists, learn of the removal at their next roster exchange.
   */
  async remove(node: number): Promise<BalanceReply> {
    const { peers, roster, journal } = this.agent;
    const found = peers.findMember(String(node));
    if (!found.ok) return { refusal: toRefusalMessage(found.error) };
    if (node === peers.self.id)
      return {
        refusal: toRefusalMessage(refusal('remove-own-node')),
      };
    return this.withAuthority(async ({ authority }) => {
      if (roster?.nodes.some(({ id }) => id === node) !== true)
        return {
          refusal: toRefusalMessage(refusal('node-statically-configured', { node: found.value.name })),
        };
      const removal = authority.createRemoval(node);
      // Notify the node first, because no member can connect to the node after the removal.
      await this.exchange.notifyRemoved(removal);
      roster.remove(removal);
      journal.add('node', `${found.value.name} (node ${node}) was removed from the cluster`);
      return { unreachable: await this.exchange.syncWithAll() };
    });
  }

  /** Issues a new certificate to a member, given a PEM certificate signing request. */
  async renew(node: number, request: RenewRequest__Output): Promise<RenewReply> {
    return this.withAuthority(async ({ authority }) => {
      const renewed = await authority.renew(node, request, new Date());
      return renewed.ok ? { certificate: renewed.value } : { refusal: toRefusalMessage(renewed.error) };
    });
  }

  /** Reports on the CA, or backs it up, restores it or moves it. */
  async manageAuthority(request: AuthorityRequest__Output): Promise<AuthorityReply> {
    return this.host?.handle(request) ?? { refusal: toRefusalMessage(refusal('static-membership')) };
  }

  /** Stores the CA key that the node `caller` hands over. */
  takeAuthority(caller: number, backup: Buffer): Outcome {
    const problem = this.host === undefined ? refusal('static-membership') : this.host.take(caller, backup);
    return { refusal: toRefusalMessage(problem) };
  }

  /** Reports or sets this node's address, or contacts a member at a new address. */
  manageAddress(request: AddressRequest__Output): Promise<AddressReply> {
    return this.ownAddress.handle(request);
  }

  private async withAuthority<Reply extends TokenReply | BalanceReply | PendingJoinsReply | RenewReply>(
    action: (authorityServices: AuthorityServices) => Promise<Reply>,
  ): Promise<Reply | Pick<TokenReply, 'refusal'>> {
    const services = this.host?.services ?? refuse('static-membership');
    return services.ok ? action(services.value) : { refusal: toRefusalMessage(services.error) };
  }
}

async function lookUpOwner(uid: number, gid: number): Promise<Result<Owner>> {
  try {
    const userName = await accountNameOf(uid);
    if (userName === undefined) return refuse('token-user-not-found', { user: String(uid) });
    const owner = { uid, gid, userName, groupName: groupNames().get(gid) ?? '' };
    return isValidOwner(owner) ? ok(owner) : refuse('invalid-token-owner', { uid, gid });
  } catch (error) {
    return refused(failure(`cannot look up user ${uid}`, error));
  }
}

// Opens or closes the join port as needed. Returns a refusal if the port cannot be bound.
async function syncJoinPort(joinServer: JoinServer): Promise<Refusal | undefined> {
  try {
    await joinServer.syncPort();
    return undefined;
  } catch (error) {
    return failure(`cannot listen on join port ${joinServer.port}`, error);
  }
}
