// Chooses the node ID and the tenure for a machine that joins the cluster. Does no I/O.
import { tenureOf, type NamedMember } from '../rpc/member-names';
import type { SignedRemoval } from '../rpc/roster-entries';

/** What the certificate authority knows about the use of node IDs. */
export interface IdUsage {
  /** The current members. */
  readonly members: readonly NamedMember[];
  /** The latest removal of each ID. */
  readonly removals: readonly Pick<SignedRemoval, 'node' | 'removedMs' | 'tenure'>[];
  /** The highest ID ever assigned. */
  readonly lastId: number;
  readonly maxId: number;
  /** True once the authority has been moved or restored. */
  readonly hasMoved: boolean;
}

/**
 * Returns an ID that was never assigned, or else the ID that has been vacant for longest. The last resort is
 * an ID that was assigned but whose certificate is missing from the roster, as after a crash during a join.
 *
 * Only the original authority can be certain that an ID never had a holder, and uses tenure 0 then. Every other
 * tenure is the current time, so even two authorities that disagree never certify two machines as one holder.
 *
 * @returns undefined if all IDs are in use
 */
export function chooseNodeId(usage: IdUsage, nowMs: number): { id: number; tenure: number } | undefined {
  const { members, removals, lastId, maxId, hasMoved } = usage;
  if (lastId < maxId) return { id: lastId + 1, tenure: hasMoved ? nowMs : 0 };
  const id = [
    ...removals.toSorted((left, right) => left.removedMs - right.removedMs).map(({ node }) => node),
    ...Array.from({ length: maxId - 1 }, (_, index) => index + 2),
  ].find((candidate) => !members.some((member) => member.id === candidate));
  if (id === undefined) return undefined;
  return { id, tenure: Math.max(nowMs, tenureOf(removals.find(({ node }) => node === id)) + 1) };
}
