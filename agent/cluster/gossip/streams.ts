// Manages an agent's gossip streams, at most one per peer. Streams to the peers in the *view*, a bounded
// subset of the cluster chosen in gossip.ts, stay open. Other streams are dialed on demand and closed when
// idle.
//
// Each stream has a dedicated connection, so that a probe never queues behind a CRIU image or a process
// listing.
import { EventEmitter } from 'node:events';
import type { ServerDuplexStream } from '@grpc/grpc-js';
import type { GossipHello__Output, GossipMessage, GossipMessage__Output } from '../../../proto';
import { shouldKeepExisting, type StreamHello } from './duplicate-streams';
import { GossipStream, type StreamEndReason, type StreamOwner } from './stream';
import type { Peers } from '../rpc/peers';

// The kernel can take up to a minute to retransmit a SYN that was lost in a network partition, so redialing
// is faster.
const DIAL_TIMEOUT_MS = 2000;
const HELLO_TIMEOUT_MS = 5000; // applies once connected; generous for slow machines
const INITIAL_BACKOFF_MS = 100;
const MAX_BACKOFF_MS = 1000;
const IDLE_TIMEOUT_MS = 10_000; // for streams outside the view, opened for a probe
// The node with the larger ID dials first. The node with the smaller ID waits this long after startup before
// dialing too.
const DIAL_DELAY_MS = 500;
const RECENT_TRAFFIC_MS = 1500; // about three probe rounds
// A stream whose pings go unanswered for this long is closed and redialed. A new connection recovers sooner
// than TCP retransmission, whose backoff doubles. The timeout is long enough for a peer that stalls for up to
// two seconds.
const PING_TIMEOUT_MS = 2000;
const DUPLICATE_BACKOFF_MS = 1000;

interface StreamsEvents {
  message: [peer: number, message: GossipMessage__Output];
  opened: [peer: number];
  /** A stream that had completed its handshake has closed. */
  closed: [peer: number, isTrouble: boolean];
  /**
   * A stream broke, or the connection was refused. The peer's agent or machine has most likely died.
   */
  reset: [peer: number];
}

interface DialBackoff {
  backoffMs: number;
  notBeforeMs: number;
}

export class GossipStreams extends EventEmitter<StreamsEvents> implements StreamOwner {
  private readonly streams = new Map<number, GossipStream>();
  private readonly awaitingHello = new Set<GossipStream>(); // incoming streams without a hello yet
  private readonly dialBackoffs = new Map<number, DialBackoff>();
  private startedMs: number | undefined;
  private dialCount = 0;
  private earlyAccepts: (() => void)[] | undefined = [];
  private isClosed = false;

  constructor(
    private readonly peers: Peers,
    private readonly epoch: number,
  ) {
    super();
  }

  /**
   * Starts reading the streams that arrived while the agent was starting. Call this method after attaching
   * the event listeners.
   */
  start(): void {
    const { earlyAccepts = [] } = this;
    this.earlyAccepts = undefined;
    for (const accept of earlyAccepts) accept();
  }

  /**
   * Accepts a stream that a peer has opened.
   *
   * @param certifiedNodeId the node ID in the peer's certificate, or 0 if the certificate names no member
   */
  accept(call: ServerDuplexStream<GossipMessage__Output, GossipMessage>, certifiedNodeId: number): void {
    if (this.earlyAccepts !== undefined)
      return void this.earlyAccepts.push(() => this.accept(call, certifiedNodeId));
    const stream = new GossipStream(call, undefined, this, performance.now());
    stream.certifiedNodeId = certifiedNodeId;
    this.awaitingHello.add(stream);
  }

  /** The IDs of the peers that have an open stream. */
  get open(): readonly number[] {
    return [...this.streams.values()].filter((stream) => stream.open).map((stream) => stream.peer);
  }

  /**
   * Returns, by node ID, the version of each node's facts (CPU count, speed, memory; see load-reports.ts)
   * already sent on the peer's current stream. The map is live: entries that the caller adds count as sent.
   */
  sentVersionsFor(peer: number): Map<number, number> | undefined {
    return this.streams.get(peer)?.sentVersions;
  }

  /**
   * Sends a message, dialing the peer first if necessary.
   *
   * @returns false if the message was dropped because the peer is not reading or cannot be dialed now
   */
  send(peer: number, message: GossipMessage): boolean {
    const stream = this.streams.get(peer) ?? this.dial(peer, performance.now());
    if (stream === undefined) return false;
    stream.lastUsedMs = performance.now();
    return stream.send(message);
  }

  /** Returns whether the stream to the peer has completed its handshake. */
  has(peer: number): boolean {
    return this.streams.get(peer)?.open === true;
  }

  /**
   * Returns whether a message recently arrived from the peer. Such traffic proves that the peer is alive,
   * whatever other nodes report.
   */
  hasRecentTraffic(peer: number): boolean {
    const stream = this.streams.get(peer);
    return stream !== undefined && stream.open && stream.silentMs(performance.now()) < RECENT_TRAFFIC_MS;
  }

  /**
   * Abandons the stream to a peer that was declared dead. If the peer is alive after all, a new connection
   * recovers sooner than the old connection. A stream with recent traffic stays open, because the peer will
   * send its refutation on that stream.
   */
  drop(peer: number): void {
    if (this.hasRecentTraffic(peer)) return;
    const stream = this.streams.get(peer);
    this.streams.delete(peer);
    stream?.abandon();
    if (stream?.open === true) this.emit('closed', peer, true);
  }

  /** Gracefully closes a stream that is no longer needed. */
  release(peer: number): void {
    const stream = this.streams.get(peer);
    this.streams.delete(peer);
    stream?.close();
    if (stream?.open === true) this.emit('closed', peer, false);
  }

  /** Dials the peers in the view, and closes idle or unresponsive streams. Called periodically. */
  maintain(view: ReadonlySet<number>, nowMs: number): void {
    this.startedMs ??= nowMs;
    for (const stream of [...this.streams.values(), ...this.awaitingHello]) {
      if (stream.open) this.checkOpenStream(stream, view.has(stream.peer), nowMs);
      else if (stream.silentMs(nowMs) > this.handshakeTimeoutMs(stream)) stream.abandon();
    }
    for (const peer of view) {
      if (!this.streams.has(peer) && (peer < this.peers.self.id || nowMs - this.startedMs > DIAL_DELAY_MS))
        this.dial(peer, nowMs);
    }
  }

  // The dial timeout grows with the peer's backoff, in case the timeout was too short for a slow machine.
  private handshakeTimeoutMs({ isConnected, peer }: GossipStream): number {
    return isConnected
      ? HELLO_TIMEOUT_MS
      : DIAL_TIMEOUT_MS + 2 * (this.dialBackoffs.get(peer)?.backoffMs ?? 0);
  }

  private checkOpenStream(stream: GossipStream, isInView: boolean, nowMs: number): void {
    if (stream.unansweredMs(nowMs) > PING_TIMEOUT_MS) stream.fail();
    else if (!isInView && nowMs - stream.lastUsedMs > IDLE_TIMEOUT_MS) this.release(stream.peer);
  }

  /** Gracefully closes all streams. Afterwards, no stream is dialed and incoming streams are rejected. */
  close(): void {
    this.isClosed = true;
    for (const stream of [...this.streams.values(), ...this.awaitingHello]) stream.close();
    this.streams.clear();
    this.awaitingHello.clear();
  }

  onHello(stream: GossipStream, { from, epoch, dialCount }: GossipHello__Output): void {
    if (stream.open) return;
    if (
      !this.peers.otherMembers.some((node) => node.id === from) ||
      epoch === 0 ||
      this.isClosed ||
      from !== (stream.certifiedNodeId ?? stream.peer)
    )
      return stream.abandon();
    if (!stream.outgoing && !this.adoptIncoming(stream, from, { epoch, dial: dialCount })) return;
    stream.epoch = epoch;
    stream.dial = dialCount;
    this.dialBackoffs.delete(from);
    this.emit('opened', from);
  }

  message(stream: GossipStream, message: GossipMessage__Output): void {
    stream.lastUsedMs = Math.max(stream.lastUsedMs, performance.now());
    if (this.streams.get(stream.peer) === stream) this.emit('message', stream.peer, message);
  }

  onEnded(stream: GossipStream, endReason: StreamEndReason): void {
    this.awaitingHello.delete(stream);
    if (this.streams.get(stream.peer) !== stream) return;
    this.streams.delete(stream.peer);
    if (endReason === 'graceful')
      this.dialBackoffs.set(stream.peer, {
        backoffMs: INITIAL_BACKOFF_MS,
        notBeforeMs: performance.now() + DUPLICATE_BACKOFF_MS,
      });
    else if (!stream.open) this.backOff(stream.peer, performance.now());
    if (stream.open) this.emit('closed', stream.peer, endReason !== 'graceful');
    if (endReason === 'broken') this.emit('reset', stream.peer);
  }

  // Registers an incoming stream after its hello. Returns false, and closes the incoming stream, if an
  // existing stream to the same peer takes precedence.
  private adoptIncoming(stream: GossipStream, from: number, peerHello: StreamHello): boolean {
    const existing = this.streams.get(from);
    this.awaitingHello.delete(stream);
    if (existing !== undefined && shouldKeepExisting(existing, this.peers.self.id, from, peerHello)) {
      stream.close();
      return false;
    }
    existing?.close();
    stream.peer = from;
    this.streams.set(from, stream);
    stream.sendHello(this.peers.self.id, this.epoch, this.dialCount);
    return true;
  }

  private dial(peer: number, nowMs: number): GossipStream | undefined {
    if (this.isClosed || nowMs < (this.dialBackoffs.get(peer)?.notBeforeMs ?? 0)) return undefined;
    const client = this.peers.gossipClient(peer);
    const stream = new GossipStream(client.gossip(), client, this, nowMs);
    stream.peer = peer;
    this.dialCount += 1;
    this.streams.set(peer, stream);
    stream.sendHello(this.peers.self.id, this.epoch, this.dialCount);
    return stream;
  }

  private backOff(peer: number, nowMs: number): void {
    const backoffMs = Math.min(
      MAX_BACKOFF_MS,
      2 * (this.dialBackoffs.get(peer)?.backoffMs ?? INITIAL_BACKOFF_MS / 2),
    );
    this.dialBackoffs.set(peer, { backoffMs, notBeforeMs: nowMs + backoffMs });
  }
}
