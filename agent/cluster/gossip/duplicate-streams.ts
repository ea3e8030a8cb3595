// Which of two streams between the same two nodes stays, when both dialled at once or one end has not noticed
// that the other is gone. Pure, and without a clock: a slow machine comes to the same answer as a fast one.

/** The stream a node has to a peer when another one comes in from it. */
export interface ExistingStream {
  /** The peer has said hello on it; always so when the peer opened it. */
  readonly open: boolean;
  /** Of the peer's agent as it said hello; 0 before. */
  readonly epoch: number;
  /** How many streams the peer had opened to anybody as it said hello; 0 before. */
  readonly dial: number;
}

/** What the opener of a stream says of itself. */
export interface StreamHello {
  readonly epoch: number;
  readonly dial: number;
}

/**
 * Whether the present stream stays and the one that comes in is sent away. Of two that cross, that of the
 * node with the smaller id stays. Who opens another after it has said hello has lost the present one.
 */
export function shouldKeepExisting(
  existing: ExistingStream,
  selfId: number,
  peerId: number,
  incoming: StreamHello,
): boolean {
  if (!existing.open) return selfId < peerId;
  if (existing.epoch !== incoming.epoch) return existing.epoch > incoming.epoch;
  return existing.dial >= incoming.dial;
}
