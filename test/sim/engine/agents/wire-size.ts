// Estimates the size on the wire of messages between simulated agents, including all protocol headers. Really
// encoding ten million messages would take too long.
import type { MembershipMessage } from '../../../../agent/cluster/swim/messages';
import type { LoadUpdates } from '../../../../scheduler/load-exchange/types';
import { GossipWindow } from '../../../../scheduler/load-exchange/window';

/**
 * Overhead of one gRPC message on an open stream: 5 bytes for gRPC, 9 for HTTP/2, 22 for TLS 1.3, 52 for IP
 * and TCP with timestamps, and a 52-byte TCP acknowledgment for every second message.
 */
export const FRAMING_BYTES = 5 + 9 + 22 + 52 + 26;
/**
 * Encoded sizes for node IDs below 10,000: a load report packed as a gossip row, a load report attached to an
 * RPC response, and a SWIM membership update. wire-size.test.ts compares these sizes with the agent's
 * encoder.
 */
const ROW_BYTES = 22;
const ENTRY_BYTES = 39;
const UPDATE_BYTES = 36;

/** Size of a gossip message to node `to`. The report about the receiver itself is not sent. */
export function gossipBytes(entries: LoadUpdates, to: number): number {
  return FRAMING_BYTES + 10 + ROW_BYTES * (entries.length - (includesNode(entries, to) ? 1 : 0));
}

/** Size of the load reports attached to an RPC response, without framing. */
export function reportBytes(entries: Pick<LoadUpdates, 'length'>): number {
  return ENTRY_BYTES * entries.length;
}

/** Size of a failure detector (SWIM) message, including framing. */
export function membershipBytes(message: MembershipMessage): number {
  const updates = message.kind === 'sync' ? message.members.length : message.updates.length;
  return FRAMING_BYTES + 8 + UPDATE_BYTES * updates;
}

function includesNode(entries: LoadUpdates, nodeId: number): boolean {
  if (!(entries instanceof GossipWindow)) return [...entries].some((entry) => entry.nodeId === nodeId);
  const position = entries.loadTable.nodeIds.indexOf(nodeId);
  return position >= 0 && position < entries.otherCount;
}
