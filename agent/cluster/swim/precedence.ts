// Orders and validates the membership updates of the SWIM failure detector. Every node uses the same order,
// so all nodes converge on the same status regardless of the order in which updates arrive.
import { MAX_NODE_ID } from './config';
import type { MemberStatus, MemberUpdate } from './messages';

const RANK: Readonly<Record<MemberStatus, number>> = { alive: 0, suspect: 1, dead: 2, left: 3 };

/**
 * Compares two updates about the same node: by agent epoch, then by incarnation number, then by status (alive
 * < suspect < dead < left).
 *
 * @returns a positive number if the first update takes precedence, a negative number if the second does, and
 *   0 for a tie
 */
export function comparePrecedence(left: MemberUpdate, right: MemberUpdate): number {
  return (
    left.bootEpoch - right.bootEpoch ||
    left.incarnation - right.incarnation ||
    RANK[left.status] - RANK[right.status]
  );
}

/** Returns whether an update's fields are well-formed and in range. Invalid updates are ignored. */
export function isValidUpdate({ nodeId, status, incarnation, bootEpoch, bootId }: MemberUpdate): boolean {
  return (
    Number.isInteger(nodeId) &&
    nodeId > 0 &&
    nodeId < MAX_NODE_ID &&
    Number.isSafeInteger(incarnation) &&
    incarnation >= 0 &&
    Number.isSafeInteger(bootEpoch) &&
    bootEpoch >= 0 &&
    RANK[status] !== undefined &&
    typeof bootId === 'string'
  );
}
