// Verifies what an untrusted node claims about other nodes' processes. Such a claim counts only if the
// process's home node states that the process runs there. Otherwise a forged listing could make `krgpkill`
// signal any process of the cluster.
import type { Placement__Output } from '../../../proto';
import { homeOf, isForkedByGuest } from '../../../proto/pid';
import { settlesWithin } from '../../platform/daemon/bounded-wait';
import { RequestCoalescer } from '../../platform/daemon/request-coalescer';
import { isTrustedKind, type ClusterNode } from './member-names';

/** The processes of other nodes that are confirmed to run on one untrusted node, by PID. */
export type ConfirmedGuests = ReadonlyMap<number, Placement__Output>;

export { isForkedByGuest };

export class ProcessClaims {
  private readonly queries = new RequestCoalescer<readonly Placement__Output[]>();

  /** @param fetchPlacements makes the `Placements` call; returns an empty list if the call fails */
  constructor(
    private readonly members: () => readonly ClusterNode[],
    private readonly fetchPlacements: (
      home: number,
      timeoutMs?: number,
    ) => Promise<readonly Placement__Output[]>,
  ) {}

  /**
   * Asks the home nodes of `pids` which of their processes run on `claimant`. A home node that does not reply
   * within `timeoutMs` confirms nothing. Makes no call if all PIDs are the claimant's own.
   */
  async confirm(claimant: number, pids: readonly number[], timeoutMs: number): Promise<ConfirmedGuests> {
    const foreignPids = pids.filter((pid) => homeOf(pid) !== claimant);
    const homeIds = new Set(foreignPids.map(homeOf));
    const asksAllNodes = foreignPids.some(isForkedByGuest);
    const homes = this.members().filter(
      (node) => isTrustedKind(node) && (asksAllNodes || homeIds.has(node.id)),
    );
    if (homes.length === 0) return new Map();
    const lists = homes.map(async ({ id }) => {
      const query = this.queries.run(String(id), () => this.fetchPlacements(id));
      return (await settlesWithin(query, timeoutMs)) ? query : [];
    });
    return guestsOf(claimant, await Promise.all(lists));
  }

  /** Asks all trusted nodes which of their processes run on `claimant`. */
  async allGuests(claimant: number, timeoutMs: number): Promise<ConfirmedGuests> {
    const homes = this.members().filter(isTrustedKind);
    return guestsOf(claimant, await Promise.all(homes.map(({ id }) => this.fetchPlacements(id, timeoutMs))));
  }
}

function guestsOf(claimant: number, lists: readonly (readonly Placement__Output[])[]): ConfirmedGuests {
  return new Map(lists.flat().flatMap((guest) => (guest.node === claimant ? [[guest.pid, guest]] : [])));
}
