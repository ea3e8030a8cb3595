// One bidirectional gRPC gossip stream to a peer, dialed by either side. Handles the hello handshake, batches
// outgoing messages, tracks which node facts (CPU count, speed, total memory) each side has sent, and
// distinguishes a graceful close from a failure. streams.ts owns all streams.
import { connectivityState, type ClientDuplexStream, type ServerDuplexStream } from '@grpc/grpc-js';
import type { GossipHello__Output, GossipMessage, GossipMessage__Output, PeerClient } from '../../../proto';
import { classifyProbe, withPacket } from './swim-messages';
import type { ExistingStream } from './duplicate-streams';
import { epochOfVersionKey } from './load-reports';
import { unpackRows, packRows } from './load-rows';

// Maximum number of queued messages. A peer that reads nothing for seconds has no use for the stale updates
// later.
const MAX_UNSENT = 32;
// Time for a slow peer to read the `bye` message. If the call is canceled earlier, the peer mistakes the
// close for a crash.
const CLOSE_GRACE_MS = 10_000;
const REFUSED = /ECONNREFUSED|ECONNRESET/; // the machine is up, but its agent is not

type Call =
  | ClientDuplexStream<GossipMessage, GossipMessage__Output>
  | ServerDuplexStream<GossipMessage__Output, GossipMessage>;

type Outbox = { -readonly [Part in 'facts' | 'swim']-?: NonNullable<GossipMessage[Part]> } & Pick<
  GossipMessage,
  'window'
>;

/**
 * How a stream ended.
 * - `graceful`: the peer closed the stream on purpose.
 * - `broken`: an open stream failed or the connection was refused, as when an agent dies.
 * - `no-response`: the stream failed before the peer's hello, or this node gave the stream up (`abandon`).
 */
export type StreamEndReason = 'graceful' | 'broken' | 'no-response';

export interface StreamOwner {
  onHello(stream: GossipStream, hello: GossipHello__Output): void;
  message(stream: GossipStream, message: GossipMessage__Output): void;
  /** Called when the stream has ended and can no longer be used. */
  onEnded(stream: GossipStream, endReason: StreamEndReason): void;
}

export class GossipStream implements ExistingStream {
  /** The peer's node ID. For an incoming stream, 0 until the hello arrives. */
  peer = 0;
  /**
   * The node ID in the client certificate of an incoming stream. Undefined for an outgoing stream, where the
   * TLS client has already verified the peer's ID.
   */
  certifiedNodeId: number | undefined;
  /** The epoch (run number) of the peer's agent; 0 until the hello arrives. */
  epoch = 0;
  /** The number of streams that the peer had dialed when sending its hello. */
  dial = 0;
  /** The version key of the facts last sent to the peer, by node ID (see load-reports.ts). */
  readonly sentVersions = new Map<number, number>();
  /** The epoch of the facts last received from the peer, by node ID. */
  private readonly receivedEpochs = new Map<number, number>();
  private readsRows = false;
  lastUsedMs: number;
  private lastReceivedMs: number;
  private oldestUnansweredPingMs: number | undefined; // the first ping since the last ack
  private outbox: Outbox | undefined;
  private isClosed = false;

  /** @param client the dedicated connection of an outgoing stream; undefined for an incoming stream */
  constructor(
    private readonly call: Call,
    private readonly client: PeerClient | undefined,
    private readonly owner: StreamOwner,
    sinceMs: number,
  ) {
    this.lastUsedMs = this.lastReceivedMs = sinceMs;
    call.on('data', (message: GossipMessage__Output) => this.receive(message));
    call.on('error', (error: Error) =>
      this.terminate(this.open || REFUSED.test(error.message) ? 'broken' : 'no-response'),
    );
    call.on('cancelled', () => this.terminate('broken'));
    call.on('end', () => this.terminate('broken'));
  }

  get outgoing(): boolean {
    return this.client !== undefined;
  }

  get open(): boolean {
    return this.epoch !== 0;
  }

  /** Returns the time since the last message from the peer, or since the stream's creation. */
  silentMs(nowMs: number): number {
    return nowMs - this.lastReceivedMs;
  }

  /** Whether the peer's agent has accepted the connection, which may be before the hello arrives. */
  get isConnected(): boolean {
    const { client } = this;
    return (
      client === undefined || client.getChannel().getConnectivityState(false) === connectivityState.READY
    );
  }

  /**
   * Queues a message. All messages queued in one turn of the event loop are merged, because waking the peer
   * costs more than parsing a longer message.
   *
   * @returns false if the message was dropped because the stream is closed or its send queue is full
   */
  send({ facts = [], window, swim = [] }: GossipMessage): boolean {
    if (this.isClosed || this.call.writableLength > MAX_UNSENT) {
      this.sentVersions.clear(); // the dropped message may hold facts, so resend all facts
      return false;
    }
    if (this.outbox === undefined) {
      this.outbox = { facts: [], swim: [], window: null };
      queueMicrotask(() => this.flush());
    }
    if (classifyProbe({ swim }) === 'ping') this.oldestUnansweredPingMs ??= performance.now();
    this.outbox.facts.push(...facts);
    this.outbox.swim = [...swim.reduce(withPacket, this.outbox.swim)];
    this.outbox.window = window ?? this.outbox.window;
    return true;
  }

  /**
   * Sends the hello, which must be the first message on the stream.
   *
   * @param dialCount the number of streams that this agent has dialed so far
   */
  sendHello(from: number, epoch: number, dialCount: number): void {
    if (!this.isClosed) this.call.write({ hello: { from, epoch, dialCount, acceptsRows: true } });
  }

  private flush(): void {
    const message = this.outbox;
    this.outbox = undefined;
    if (message !== undefined && !this.isClosed)
      this.call.write({ ...message, window: this.encodeWindow(message.window) });
  }

  // Omits reports about the peer itself, which the peer would ignore, and packs the rest as rows if the peer
  // accepts rows (the compact encoding in load-rows.ts).
  private encodeWindow(window: GossipMessage['window']): GossipMessage['window'] {
    if (!window) return window;
    const filtered = { ...window, reports: window.reports?.filter(({ node }) => node !== this.peer) };
    return this.readsRows
      ? packRows(filtered, (node) => epochOfVersionKey(this.sentVersions.get(node)))
      : filtered;
  }

  /** Closes the stream gracefully, so that the peer does not suspect a failure. */
  close(): void {
    if (this.isClosed) return;
    this.flush();
    this.call.write({ bye: true });
    this.closeCall();
  }

  /** Returns the age of the oldest unanswered ping in milliseconds, or 0 if no ping is outstanding. */
  unansweredMs(nowMs: number): number {
    return this.oldestUnansweredPingMs === undefined ? 0 : nowMs - this.oldestUnansweredPingMs;
  }

  /** Ends an open stream as broken, after traffic has stopped in at least one direction. */
  fail(): void {
    this.terminate('broken');
  }

  /**
   * Gives up on a stream, such as an unresponsive one. Sends `bye` first, so that a peer that is merely slow
   * does not suspect a failure.
   */
  abandon(): void {
    if (!this.isClosed) this.call.write({ bye: true });
    this.terminate('no-response');
  }

  private receive(message: GossipMessage__Output): void {
    if (this.isClosed) return;
    this.lastReceivedMs = performance.now();
    // The hello also resets the ping timeout, because earlier pings were only waiting for the connection.
    if (message.hello !== null || classifyProbe(message) === 'ack') this.oldestUnansweredPingMs = undefined;
    if (message.hello !== null) {
      this.readsRows = message.hello.acceptsRows;
      this.owner.onHello(this, message.hello);
    }
    if (this.isClosed) return;
    if (message.bye) this.terminate('graceful');
    else if (this.open) this.owner.message(this, unpackRows(message, this.receivedEpochs));
  }

  private terminate(endReason: StreamEndReason): void {
    if (this.isClosed) return;
    this.closeCall();
    this.owner.onEnded(this, endReason);
  }

  private closeCall(): void {
    this.isClosed = true;
    this.call.end();
    const { call, client } = this;
    if (client === undefined || !('cancel' in call)) return;
    const release = (): void => {
      clearTimeout(timer);
      call.cancel();
      client.close();
    };
    const timer = setTimeout(release, this.isConnected ? CLOSE_GRACE_MS : 0).unref();
    call.once('status', release); // the peer has read everything and closed its side
  }
}
