// Nodes tell each other who belongs to the cluster: whoever meets another one, and everybody now and then, so
// that who was away hears of it. The roster judges what is told.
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

  /** A peer tells what it knows; the answer is what is known here, if that is something else. */
  handleRoster(received: Roster__Output): RosterMessage {
    const { roster } = this.agent;
    if (roster === undefined) return EMPTY_ROSTER;
    roster.merge(received);
    const digest = roster.digest();
    return digest.equals(received.digest) ? { ...EMPTY_ROSTER, digest } : roster.toMessage();
  }

  /** Tells one other node, by chance. Periodic. */
  async syncWithRandomPeer(): Promise<void> {
    const { peers, roster } = this.agent;
    const peer = peers.otherMembers[Math.floor(Math.random() * peers.otherMembers.length)];
    if (roster !== undefined && peer !== undefined) await this.syncWithNode(peer.id);
  }

  /** Tells all; resolves with the names of those that could not be reached. */
  async syncWithAll(): Promise<string[]> {
    const { peers } = this.agent;
    const unreachable = await Promise.all(
      peers.otherMembers.map(async ({ id, name }) => ((await this.syncWithNode(id)) ? [] : [name])),
    );
    return unreachable.flat();
  }

  /**
   * Tells a node that it is removed, while it is still spoken to; if it does not hear it, it finds out when
   * nobody takes it in.
   */
  async notifyRemoved(removal: SignedRemoval): Promise<void> {
    await this.send(removal.node, { ...EMPTY_ROSTER, removals: [removal] });
  }

  // Mostly both know the same, and 32 bytes say so.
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
