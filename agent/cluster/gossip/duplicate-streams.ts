// Tie-breaker for duplicate gossip streams, used by streams.ts. Two nodes should share one stream, but a
// second stream appears when both nodes dial simultaneously, or when one end has not noticed that the old
// stream is dead. The decision is pure and reads no clock, so slow and fast machines reach the same result.

/** The stream that this node already has to a peer when the peer opens another stream. */
export interface ExistingStream {
  /** True once the peer's hello (first message) has arrived. Always true if the peer opened the stream. */
  readonly open: boolean;
  /** True once the stream's connection is established. Until then, the peer has not seen the stream. */
  readonly isConnected: boolean;
  /** The epoch (run number) of the peer's agent, from the hello; 0 before the hello. */
  readonly epoch: number;
  /** The total number of streams that the peer had dialed when sending the hello; 0 before the hello. */
  readonly dial: number;
}

/** The fields of an incoming stream's hello, with the same meanings as in `ExistingStream`. */
export interface StreamHello {
  readonly epoch: number;
  readonly dial: number;
}

/**
 * Returns true to keep the existing stream and close the incoming stream.
 *
 * If both nodes dialed simultaneously, the stream dialed by the node with the smaller ID wins. A dial that
 * has not connected always loses, because a firewall may block that direction. Otherwise the stream with the
 * later hello wins, because a peer dials again only after losing its previous stream.
 */
export function shouldKeepExisting(
  existing: ExistingStream,
  selfId: number,
  peerId: number,
  incoming: StreamHello,
): boolean {
  if (!existing.open) return existing.isConnected && selfId < peerId;
  if (existing.epoch !== incoming.epoch) return existing.epoch > incoming.epoch;
  return existing.dial >= incoming.dial;
}
