// What an administrator may change of who belongs to the cluster: tokens for machines that join, and the
// removal of nodes. Only the node with the cluster's authority does it; the others say which that is.
import {
  legacyRefuse,
  type AskingReply,
  type AskingRequest__Output,
  type BalanceReply,
  type Refusal,
  type RenewReply,
  type TokenReply,
  type TokenRequest__Output,
} from '../../proto';
import type { ClusterAgent } from './cluster-agent';
import type { AskingMachines } from './asking-machines';
import type { Authority } from './authority';
import type { JoinServer } from './join-server';
import { isOfUsers } from './node-files';
import { fingerprintOf } from '../cluster/member-certificate';
import { isOwner } from '../cluster/member-names';
import { toMessage } from '../cluster/peer-client';
import { failure } from '../../proto/errors';
import type { RosterExchange } from './roster-exchange';

/** What the node with the authority has besides. */
export interface Founder {
  readonly authority: Authority;
  readonly asking: AskingMachines;
  readonly joinServer: JoinServer;
}

export class AdminRequests {
  constructor(
    private readonly agent: ClusterAgent,
    private readonly exchange: RosterExchange,
    private readonly founder: Founder | undefined,
  ) {}

  async createToken({ hours, once, uid, gid, host }: TokenRequest__Output): Promise<TokenReply> {
    return this.asFounder(async ({ authority, joinServer }) => {
      const owner = uid === 0 ? undefined : { uid, gid };
      if ((owner !== undefined || host) && isOfUsers(this.agent.identity.ca.toString()))
        return {
          refusal: toMessage(
            legacyRefuse(
              'bad-input',
              `all agents of this cluster are yours already: create the token without ${host ? '--host' : '--user'}`,
            ).error,
          ),
        };
      if (owner !== undefined && !isOwner(owner))
        return {
          refusal: toMessage(
            legacyRefuse('bad-input', `user ${uid} of group ${gid} can have no such agent`).error,
          ),
        };
      const token = authority.tokens.create(hours, once, Date.now(), owner, host);
      if (!token.ok) return { refusal: toMessage(token.error) };
      const closed = await openPort(joinServer);
      return closed === undefined
        ? { token: token.value, address: joinServer.address }
        : { refusal: toMessage(closed) };
    });
  }

  /** Machines that ask to join without a token: whether they may and where, and what they are answered. */
  async asking(request: AskingRequest__Output): Promise<AskingReply> {
    return this.asFounder(async ({ asking, joinServer }) => {
      const acted = await asking.act(request);
      if (!acted.ok) return { refusal: toMessage(acted.error) };
      const closed = await openPort(joinServer);
      if (closed !== undefined) return { refusal: toMessage(closed) };
      const authority = fingerprintOf(this.agent.identity.ca.toString()).toString('base64url');
      return { ...acted.value, address: joinServer.address, authority };
    });
  }

  async listTokens(): Promise<TokenReply> {
    return this.asFounder(async ({ authority }) => ({ tokens: authority.tokens.list(Date.now()) }));
  }

  async revokeToken(id: string): Promise<TokenReply> {
    return this.asFounder(async ({ authority, joinServer }) => {
      const revoked = authority.tokens.revoke(id, Date.now());
      await joinServer.look();
      return revoked.ok ? {} : { refusal: toMessage(revoked.error) };
    });
  }

  /**
   * For good: the node is refused from now on, by all that could be told at once and by the others when they
   * meet one of those.
   */
  async remove(node: number): Promise<BalanceReply> {
    const { peers, roster, journal } = this.agent;
    const found = peers.findMember(String(node));
    if (!found.ok) return { refusal: toMessage(found.error) };
    if (node === peers.self.id)
      return { refusal: toMessage(legacyRefuse('bad-input', 'Unable to suppress current node.').error) };
    return this.asFounder(async ({ authority }) => {
      if (roster?.nodes.some(({ id }) => id === node) !== true)
        return {
          refusal: toMessage(
            legacyRefuse(
              'bad-input',
              `${found.value.name} is in the configuration of every node: take it out there`,
            ).error,
          ),
        };
      const removal = authority.removal(node);
      await this.exchange.tellRemoved(removal); // afterwards nobody speaks to it any more
      roster.remove(removal);
      journal.add('node', `${found.value.name} (node ${node}) was removed from the cluster`);
      return { unreachable: await this.exchange.withAll() };
    });
  }

  /** A node wants another certificate. */
  async renew(node: number, requestPem: string): Promise<RenewReply> {
    if (this.founder === undefined) return { refusal: toMessage(this.elsewhere()) };
    const renewed = await this.founder.authority.renew(node, requestPem, new Date());
    return renewed.ok ? { certificate: renewed.value } : { refusal: toMessage(renewed.error) };
  }

  private async asFounder<Reply extends TokenReply | BalanceReply | AskingReply>(
    act: (founder: Founder) => Promise<Reply>,
  ): Promise<Reply | Pick<TokenReply, 'refusal'>> {
    if (this.founder !== undefined) return act(this.founder);
    return { refusal: toMessage(this.elsewhere()) };
  }

  // The first node has the authority, and there is no moving it yet.
  private elsewhere(): Refusal {
    const { peers, roster } = this.agent;
    if (roster === undefined)
      return legacyRefuse(
        'failed',
        'the nodes of this cluster are in the configuration of each: nobody joins or is removed while it runs',
      ).error;
    return legacyRefuse('failed', `the cluster's authority is on ${peers.name(1)}: say it there`).error;
  }
}

// Undefined: it is open, or nobody may join.
async function openPort(joinServer: JoinServer): Promise<Refusal | undefined> {
  try {
    await joinServer.look();
    return undefined;
  } catch (error) {
    return failure(`cannot listen on port ${joinServer.port}, where machines join`, error);
  }
}
