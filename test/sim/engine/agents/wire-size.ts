// How many bytes a message is on the wire, header to header: an estimate, for to encode ten million messages
// would take too long.
import type { MembershipMessage } from '../../../../agent/cluster/swim/messages';
import type { LoadUpdates } from '../../../../scheduler/load-exchange/types';
import { GossipWindow } from '../../../../scheduler/load-exchange/window';

/**
 * A gRPC message on an open stream: gRPC's 5, HTTP/2's 9, TLS 1.3's 22, IP and TCP with timestamps 52, and 52
 * of an acknowledgement half the time.
 */
export const FRAMING_BYTES = 5 + 9 + 22 + 52 + 26;
/**
 * A report as a row and as it comes with an answer, and a rumour, as the agent's encoder writes them with ids
 * below 10,000: wire-size.test.ts compares.
 */
const ROW_BYTES = 22;
const ENTRY_BYTES = 43;
const UPDATE_BYTES = 36;

/** News for a node, which is not told what others say of it. */
export function gossipBytes(entries: LoadUpdates, to: number): number {
  return FRAMING_BYTES + 10 + ROW_BYTES * (entries.length - (includesNode(entries, to) ? 1 : 0));
}

/** Reports that travel with an answer. */
export function reportBytes(entries: Pick<LoadUpdates, 'length'>): number {
  return ENTRY_BYTES * entries.length;
}

export function membershipBytes(message: MembershipMessage): number {
  const updates = message.kind === 'sync' ? message.members.length : message.updates.length;
  return FRAMING_BYTES + 8 + UPDATE_BYTES * updates;
}

function includesNode(entries: LoadUpdates, nodeId: number): boolean {
  if (!(entries instanceof GossipWindow)) return [...entries].some((entry) => entry.nodeId === nodeId);
  const position = entries.loadTable.nodeIds.indexOf(nodeId);
  return position >= 0 && position < entries.otherCount;
}
