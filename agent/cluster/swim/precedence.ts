// Which of two rumours about one node counts. The order is the same everywhere, so that all nodes end with
// the same belief whatever they heard first.
import { MAX_NODE_ID } from './config';
import type { MemberStatus, MemberUpdate } from './messages';

const RANK: Readonly<Record<MemberStatus, number>> = { alive: 0, suspect: 1, dead: 2, left: 3 };

/**
 * Above 0 when `left` counts more than `right`, 0 when they say the same. A new start of the agent counts
 * more than any incarnation before it, then a higher incarnation, then the worse word.
 */
export function comparePrecedence(left: MemberUpdate, right: MemberUpdate): number {
  return (
    left.bootEpoch - right.bootEpoch ||
    left.generation - right.generation ||
    RANK[left.status] - RANK[right.status]
  );
}

/** Whether an update can be reckoned with; anything else in a message is passed over. */
export function isValidUpdate({ nodeId, status, generation, bootEpoch, bootId }: MemberUpdate): boolean {
  return (
    Number.isInteger(nodeId) &&
    nodeId > 0 &&
    nodeId < MAX_NODE_ID &&
    Number.isSafeInteger(generation) &&
    generation >= 0 &&
    Number.isSafeInteger(bootEpoch) &&
    bootEpoch >= 0 &&
    RANK[status] !== undefined &&
    typeof bootId === 'string'
  );
}
