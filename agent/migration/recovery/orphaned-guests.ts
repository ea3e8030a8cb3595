// Bodies that nobody has joined to their home for a while: the home is asked. By its answer they go on or end, in
// its silence they stand still.
import { decideGuest } from '../protocol/in-doubt';
import type { AgentContext } from '../../context';
import type { Guest } from '../trees/guest';
import { queryLocation } from '../common/query-location';
import type { FrozenTrees } from '../source/frozen-trees';

const QUERY_HOME_AFTER_MS = 2000; // a home that restarts its agent joins again within this
const RPC_TIMEOUT_MS = 1000;

export class OrphanedGuests {
  constructor(
    private readonly agent: Pick<AgentContext, 'guests' | 'peers' | 'remoteTrees' | 'config'>,
    private readonly frozen: Pick<FrozenTrees, 'get'>,
  ) {}

  /** One look at all bodies; called periodically, never twice at once by its caller. */
  async check(nowMs: number): Promise<void> {
    await Promise.all(this.agent.guests.all().map((guest) => this.checkGuest(guest, nowMs)));
  }

  private async checkGuest(guest: Guest, nowMs: number): Promise<void> {
    const detachedMs = guest.detachedSinceMs === undefined ? 0 : nowMs - guest.detachedSinceMs;
    if (guest.record.rootEnded === true || (detachedMs < QUERY_HOME_AFTER_MS && !guest.isSuspended)) return;
    const { pid, home } = guest.record;
    const { peers, guests, config } = this.agent;
    const timeoutS = config.limits.home_timeout_s;
    const answer = await queryLocation(this.agent, guest.record, RPC_TIMEOUT_MS);
    // it was joined or has gone meanwhile
    if (guests.get(pid) !== guest || (guest.detachedSinceMs === undefined && !guest.isSuspended)) return;
    const verdict = decideGuest(this.describeCopy(guest), answer, detachedMs, 1000 * timeoutS);
    if (verdict === 'run') guests.resume(guest);
    else if (verdict === 'suspend')
      await guests.suspend(guest, `home node ${peers.name(home)} has been unreachable for ${timeoutS} s`);
    else if (verdict === 'end-silent')
      await guests.kill(guest, `home node ${peers.name(home)} has been unreachable for a day`);
    else if (verdict === 'end-unknown')
      await guests.kill(guest, `home node ${peers.name(home)} no longer has a record of the process`);
  }

  // What is saved stays here.
  private describeCopy({ record: { pid, generation } }: Guest): Parameters<typeof decideGuest>[0] {
    const node = this.agent.peers.self.id;
    const frozen = this.frozen.get(pid)?.record;
    const isFrozen = frozen?.generation === generation;
    return { node, generation, isFrozen, isCheckpointing: frozen?.target === node };
  }
}
