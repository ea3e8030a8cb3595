// Anti-entropy for the roster, the cluster's signed list of members. Every agent exchanges rosters with a
// peer whenever a gossip stream opens, and periodically with a random peer, so that nodes catch up after an
// outage. `Roster.merge` verifies the signatures of received entries.
//
// An exchange dials the peer's address, so the exchanges also reveal which addresses do not work.
import type { Roster as RosterMessage, Roster__Output } from '../../../proto';
import { RequestCoalescer } from '../../platform/daemon/request-coalescer';
import type { ClusterContext } from './cluster-context';
import type { Member } from '../rpc/member-certificate';
import type { ClusterNode } from '../rpc/member-names';
import type { SignedRemoval } from '../rpc/roster-entries';

type Dependencies = Pick<ClusterContext, 'gossip' | 'peers' | 'roster'>;

const ROSTER_TIMEOUT_MS = 2000;
const EMPTY_ROSTER: RosterMessage = { digest: Buffer.alloc(0), certificates: [], removals: [] };
// One failure can be a lost race with the peer's startup.
const UNDIALABLE_AFTER_FAILURES = 2;
// After this node's address changes, the search for peers runs at every `repair` for this long. Afterwards the
// search continues at the pace of the periodic exchange.
const FAST_SEARCH_MS = 60_000;
const REVOKED_NOTICE_INTERVAL_MS = 10_000; // a removed node redials several times per second

export class RosterExchange {
  /** The consecutive failed exchanges, by node ID. */
  private readonly failures = new Map<number, number>();
  private readonly nextNoticeMs = new Map<number, number>();
  private readonly exchangesOnOpen = new RequestCoalescer<boolean>();
  private search: { readonly formerEndpoint: string; readonly fastUntilMs: number } | undefined;
  private searchCount = 0;

  constructor(private readonly agent: Dependencies) {
    // A peer decides how often a stream opens, and could otherwise answer many exchanges together.
    agent.gossip.streams.on('opened', (peer) => {
      void this.exchangesOnOpen.run(String(peer), () => this.syncWithNode(peer));
    });
    // After a stream breaks, the address counts as unusable until an exchange proves otherwise.
    agent.gossip.streams.on('closed', (peer, isFailure) => {
      if (isFailure && agent.roster !== undefined) this.setFailures(peer, UNDIALABLE_AFTER_FAILURES);
    });
    agent.peers.on('moved', ({ id }) => void this.syncWithNode(id));
    agent.peers.on('removed', ({ id }) => this.failures.delete(id));
    agent.roster?.on('revokedPeer', (member, address) => void this.notifyRevoked(member, address));
  }

  /**
   * Handles the `Roster` RPC: merges the peer's entries. Replies with the full local roster if the digests
   * differ, and otherwise with only the digest.
   */
  handleRoster(received: Roster__Output): RosterMessage {
    const { roster } = this.agent;
    if (roster === undefined) return EMPTY_ROSTER;
    roster.merge(received);
    const digest = roster.digest();
    return digest.equals(received.digest) ? { ...EMPTY_ROSTER, digest } : roster.toMessage();
  }

  /** Returns whether another member is alive and accepts connections at its address. */
  isReachable(id: number): boolean {
    return this.agent.gossip.failureDetector.isReachable(id) && this.agent.peers.isDialable(id);
  }

  /** Returns the names of the other members that `isReachable` rejects. */
  unreachableNames(): string[] {
    return this.unreachableMembers().map(({ name }) => name);
  }

  /** Exchanges rosters with one random member. Called periodically. */
  async syncWithRandomPeer(): Promise<void> {
    const peer = pickRandom(this.agent.peers.otherMembers);
    await Promise.all([peer && this.syncWithNode(peer.id), this.searchForPeers()]);
  }

  /** Retries the failed exchanges with live members, and continues a recent search. Called every second. */
  async repair(): Promise<void> {
    const { failureDetector } = this.agent.gossip;
    const retried = [...this.failures.keys()].filter((id) => failureDetector.statusOf(id) === 'alive');
    await Promise.all([
      ...retried.map((id) => this.syncWithNode(id)),
      performance.now() < (this.search?.fastUntilMs ?? 0) && this.searchForPeers(),
    ]);
  }

  /** Sends this node's new address to all members, and starts to search for members that have moved too. */
  spreadOwnAddress(formerEndpoint: string): void {
    this.search = { formerEndpoint, fastUntilMs: performance.now() + FAST_SEARCH_MS };
    void this.syncWithAll();
  }

  /** Exchanges rosters with all members, and returns the names of the unreachable members. */
  async syncWithAll(): Promise<string[]> {
    const { peers } = this.agent;
    const unreachable = await Promise.all(
      peers.otherMembers.map(async ({ id, name }) => ((await this.syncWithNode(id)) ? [] : [name])),
    );
    return unreachable.flat();
  }

  /** Exchanges rosters with whichever member answers at HOST:PORT. Returns false if no member answers. */
  async syncWithEndpoint(endpoint: string): Promise<boolean> {
    const { peers, roster } = this.agent;
    if (roster === undefined) return false;
    const reply = await peers.sendRosterTo(endpoint, roster.toMessage(), ROSTER_TIMEOUT_MS);
    if (reply.ok) roster.merge(reply.value);
    return reply.ok;
  }

  /**
   * Sends a node its own removal. Must run before the removal is applied locally, which blocks connections to
   * the node. A node that misses the message is notified when it next connects to a member.
   */
  async notifyRemoved(removal: SignedRemoval): Promise<void> {
    await this.send(removal.node, { ...EMPTY_ROSTER, removals: [removal] });
  }

  /** Exchanges rosters with one member. Returns false if the member is unreachable. */
  async syncWithNode(id: number): Promise<boolean> {
    const { roster } = this.agent;
    if (roster === undefined) return true;
    // Send only the 32-byte digest at first, because the two rosters are usually equal.
    const received = await this.send(id, { ...EMPTY_ROSTER, digest: roster.digest() });
    if (received === undefined) return false;
    roster.merge(received);
    return roster.digest().equals(received.digest) || (await this.send(id, roster.toMessage())) !== undefined;
  }

  // Nodes that change their addresses together cannot reach each other at the known addresses. DHCP often
  // reassigns the same addresses in another order, so each step tries one of those addresses. Each step also
  // asks one reachable member, which may know the new addresses already.
  private async searchForPeers(): Promise<void> {
    const missing = this.unreachableMembers();
    if (this.search === undefined || missing.length === 0) return;
    const endpoints = [
      this.search.formerEndpoint,
      ...missing.map(({ address, port }) => `${address}:${port}`),
    ];
    const helper = pickRandom(this.agent.peers.otherMembers.filter(({ id }) => this.isReachable(id)));
    await Promise.all([
      this.syncWithEndpoint(endpoints[this.searchCount++ % endpoints.length] ?? ''),
      helper && this.syncWithNode(helper.id),
    ]);
  }

  // Tells a node that was down during its removal, which would otherwise run forever. If that node ran the
  // certificate authority, the notice also stops that authority.
  private async notifyRevoked({ id, port }: Member, address: string): Promise<void> {
    const { peers, roster } = this.agent;
    if (roster === undefined || performance.now() < (this.nextNoticeMs.get(id) ?? 0)) return;
    this.nextNoticeMs.set(id, performance.now() + REVOKED_NOTICE_INTERVAL_MS);
    const successor = roster.nodes.filter((node) => node.id === id);
    const notice = {
      removals: roster.latestRemovals.filter(({ node }) => node === id),
      certificates: successor.map(({ certPem }) => certPem),
      authority: roster.toMessage().authority,
    };
    await peers.notifyFormerMember({ address, port }, notice, ROSTER_TIMEOUT_MS);
  }

  private unreachableMembers(): ClusterNode[] {
    return this.agent.peers.otherMembers.filter(({ id }) => !this.isReachable(id));
  }

  private async send(id: number, roster: RosterMessage): Promise<Roster__Output | undefined> {
    const { peers } = this.agent;
    if (!this.isMember(id)) return undefined;
    peers.resetBackoff(id);
    const reply = await peers.call(id, 'Roster', roster, ROSTER_TIMEOUT_MS);
    this.setFailures(id, reply.ok ? 0 : (this.failures.get(id) ?? 0) + 1);
    return reply.ok ? reply.value : undefined;
  }

  private setFailures(id: number, failures: number): void {
    if (!this.isMember(id)) return;
    if (failures === 0) this.failures.delete(id);
    else this.failures.set(id, failures);
    this.agent.peers.setDialable(id, failures < UNDIALABLE_AFTER_FAILURES);
  }

  private isMember(id: number): boolean {
    return this.agent.peers.otherMembers.some((node) => node.id === id);
  }
}

function pickRandom<Item>(items: readonly Item[]): Item | undefined {
  return items[Math.floor(Math.random() * items.length)];
}
