// Anti-entropy for the roster, the cluster's list of member certificates and removals. Every agent exchanges
// rosters with a peer whenever a gossip stream opens, and periodically with a random peer, so that nodes
// catch up after an outage. `Roster.merge` verifies the signatures of received entries.
import type { Roster as RosterMessage, Roster__Output } from '../../../proto';
import type { ClusterContext } from './cluster-context';
import type { SignedRemoval } from '../rpc/signed-removal';

type Dependencies = Pick<ClusterContext, 'gossip' | 'peers' | 'roster'>;

const ROSTER_TIMEOUT_MS = 2000;
const EMPTY_ROSTER: RosterMessage = { digest: Buffer.alloc(0), certificates: [], removals: [] };

export class RosterExchange {
  constructor(private readonly agent: Dependencies) {
    agent.gossip.streams.on('opened', (peer) => void this.syncWithNode(peer));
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

  /** Exchanges rosters with one random member. Called periodically. */
  async syncWithRandomPeer(): Promise<void> {
    const { peers, roster } = this.agent;
    const peer = peers.otherMembers[Math.floor(Math.random() * peers.otherMembers.length)];
    if (roster !== undefined && peer !== undefined) await this.syncWithNode(peer.id);
  }

  /** Exchanges rosters with all members, and returns the names of the unreachable members. */
  async syncWithAll(): Promise<string[]> {
    const { peers } = this.agent;
    const unreachable = await Promise.all(
      peers.otherMembers.map(async ({ id, name }) => ((await this.syncWithNode(id)) ? [] : [name])),
    );
    return unreachable.flat();
  }

  /**
   * Sends a node its own removal. Must run before the removal is applied locally, which blocks connections to
   * the node. A node that misses the message finds only that all peers reject its connections.
   */
  async notifyRemoved(removal: SignedRemoval): Promise<void> {
    await this.send(removal.node, { ...EMPTY_ROSTER, removals: [removal] });
  }

  // Sends only the 32-byte digest at first, because the two rosters are usually equal. Returns false if the
  // node is unreachable.
  private async syncWithNode(id: number): Promise<boolean> {
    const { roster } = this.agent;
    if (roster === undefined) return true;
    const received = await this.send(id, { ...EMPTY_ROSTER, digest: roster.digest() });
    if (received === undefined) return false;
    roster.merge(received);
    return roster.digest().equals(received.digest) || (await this.send(id, roster.toMessage())) !== undefined;
  }

  private async send(id: number, roster: RosterMessage): Promise<Roster__Output | undefined> {
    const { peers } = this.agent;
    if (!peers.otherMembers.some((node) => node.id === id)) return undefined;
    const reply = await peers.call(id, 'Roster', roster, ROSTER_TIMEOUT_MS);
    return reply.ok ? reply.value : undefined;
  }
}
