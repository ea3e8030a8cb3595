// Converts the messages of the SWIM failure detector (agent/cluster/swim/) to and from their protobuf form in
// proto/gossip.proto.
import type {
  GossipMessage,
  MemberRumor,
  MemberRumor__Output,
  SwimPacket,
  SwimPacket__Output,
} from '../../../proto';
import type { MembershipMessage, MemberStatus, MemberUpdate } from '../swim/messages';
import { encodeBootId, decodeBootId } from './boot-id';

// The wire code of a kind is its index plus 1.
const KINDS: readonly MembershipMessage['kind'][] = ['ping', 'ack', 'ping-req', 'nack', 'sync', 'rumors'];
const PING = 1;
const ACK = 2;
const SYNC = 5;
const MAX_PACKETS = 32; // per message; one step of the failure detector sends a peer two or three
const STATUSES: readonly MemberStatus[] = ['alive', 'suspect', 'dead', 'left'];
const MAX_RUMORS_READ = 1024; // more than the nodes of any cluster

/** Returns whether a gossip message contains a SWIM ack or a ping. An ack takes precedence. */
export function classifyProbe({ swim = [] }: GossipMessage): 'ping' | 'ack' | undefined {
  if (swim.some(({ kind }) => kind === ACK)) return 'ack';
  return swim.some(({ kind }) => kind === PING) ? 'ping' : undefined;
}

/**
 * Returns the packets of one outgoing message after adding a packet. A peer can request a thousand replies with
 * one message, so only the latest member table is kept, and surplus packets are dropped. SWIM tolerates losses.
 */
export function withPacket(packets: readonly SwimPacket[], packet: SwimPacket): readonly SwimPacket[] {
  const earlier = packet.kind === SYNC ? packets.find(({ kind }) => kind === SYNC) : undefined;
  if (earlier === undefined) return packets.length < MAX_PACKETS ? [...packets, packet] : packets;
  const merged = { ...packet, wantsReply: packet.wantsReply === true || earlier.wantsReply === true };
  return packets.map((other) => (other === earlier ? merged : other));
}

export function encodeSwimMessage(message: MembershipMessage): SwimPacket {
  const kind = KINDS.indexOf(message.kind) + 1;
  if (message.kind === 'sync')
    return { kind, wantsReply: message.wantsReply, rumors: message.members.map(encodeRumor) };
  const answered = message.kind === 'ping' && message.answered === true;
  return {
    kind,
    seq: 'seq' in message ? message.seq : 0,
    target: 'target' in message ? message.target : 0,
    answered,
    rumors: message.updates.map(encodeRumor),
  };
}

/**
 * Decodes a SWIM packet, or returns undefined for an unknown kind. Rumors with an unknown status are skipped.
 */
export function decodeSwimMessage({
  kind: code,
  seq,
  target,
  wantsReply,
  answered,
  rumors,
}: SwimPacket__Output): MembershipMessage | undefined {
  const kind = KINDS[code - 1];
  const updates = rumors.slice(0, MAX_RUMORS_READ).flatMap(decodeRumor);
  if (kind === 'sync') return { kind, wantsReply, members: updates };
  if (kind === 'ping-req' || kind === 'nack') return { kind, seq, target, updates };
  if (kind === 'ping') return { kind, seq, updates, ...(answered ? { answered } : {}) };
  if (kind === 'ack') return { kind, seq, updates };
  return kind === undefined ? undefined : { kind, updates };
}

function encodeRumor({ nodeId, status, incarnation, bootEpoch, bootId, by }: MemberUpdate): MemberRumor {
  return {
    node: nodeId,
    status: STATUSES.indexOf(status),
    incarnation,
    epoch: bootEpoch,
    bootId: encodeBootId(bootId),
    by,
  };
}

function decodeRumor({
  node,
  status: code,
  incarnation,
  epoch,
  bootId,
  by,
}: MemberRumor__Output): MemberUpdate[] {
  const status = STATUSES[code];
  return status === undefined
    ? []
    : [{ nodeId: node, status, incarnation, bootEpoch: epoch, bootId: decodeBootId(bootId), by }];
}
