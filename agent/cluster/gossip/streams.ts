// The streams of gossip to other nodes: at most one for each, opened when needed or kept because it is in
// view, over connections of their own, so that no image or listing stands before a probe.
import { EventEmitter } from 'node:events';
import type { ServerDuplexStream } from '@grpc/grpc-js';
import type { GossipHello__Output, GossipMessage, GossipMessage__Output } from '../../../proto';
import { shouldKeepExisting, type StreamHello } from './duplicate-streams';
import { GossipStream, type StreamEndReason, type StreamOwner } from './stream';
import type { Peers } from '../rpc/peers';

// a SYN lost in a cut is sent again by the kernel after up to a minute: begin anew instead
const DIAL_TIMEOUT_MS = 2000;
const HELLO_TIMEOUT_MS = 5000; // once connected: a slow machine takes its time
const INITIAL_BACKOFF_MS = 100;
const MAX_BACKOFF_MS = 1000;
const IDLE_TIMEOUT_MS = 10_000; // a stream that is not in view and was opened for a probe
const DIAL_DELAY_MS = 500; // the node with the larger id dials; this long the other one waits for it
const RECENT_TRAFFIC_MS = 1500; // about three rounds of probes
// Its connection is cut, or hears nothing: a new one is there sooner than TCP tries again, whose pauses
// double. Whoever stalls two seconds is not cut.
const PING_TIMEOUT_MS = 2000;
const DUPLICATE_BACKOFF_MS = 1000;

interface StreamsEvents {
  message: [peer: number, message: GossipMessage__Output];
  opened: [peer: number];
  /** An open stream is no more. */
  closed: [peer: number, isTrouble: boolean];
  /**
   * An open stream ended although nobody said that it would, or was refused: the agent there, or its machine,
   * has most likely ended.
   */
  reset: [peer: number];
}

interface DialBackoff {
  backoffMs: number;
  notBeforeMs: number;
}

export class GossipStreams extends EventEmitter<StreamsEvents> implements StreamOwner {
  private readonly streams = new Map<number, GossipStream>();
  private readonly awaitingHello = new Set<GossipStream>(); // came in and have not said hello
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
   * Somebody hears what this tells now: streams that came in before, while the agent was starting, are read
   * from here on.
   */
  start(): void {
    const { earlyAccepts = [] } = this;
    this.earlyAccepts = undefined;
    for (const accept of earlyAccepts) accept();
  }

  /** A peer opened a stream to us; `certified`: the node in its certificate, 0 for none. */
  accept(call: ServerDuplexStream<GossipMessage__Output, GossipMessage>, certifiedNodeId: number): void {
    if (this.earlyAccepts !== undefined)
      return void this.earlyAccepts.push(() => this.accept(call, certifiedNodeId));
    const stream = new GossipStream(call, undefined, this, performance.now());
    stream.certifiedNodeId = certifiedNodeId;
    this.awaitingHello.add(stream);
  }

  /** Those with an open stream. */
  get open(): readonly number[] {
    return [...this.streams.values()].filter((stream) => stream.open).map((stream) => stream.peer);
  }

  /** Which facts a peer has heard on the present stream; what is written into it counts as told. */
  sentVersionsFor(peer: number): Map<number, number> | undefined {
    return this.streams.get(peer)?.sentVersions;
  }

  /**
   * Sends, over a new stream when there is none. False: it is lost, for the peer does not read or cannot be
   * dialled now.
   */
  send(peer: number, message: GossipMessage): boolean {
    const stream = this.streams.get(peer) ?? this.dial(peer, performance.now());
    if (stream === undefined) return false;
    stream.lastUsedMs = performance.now();
    return stream.send(message);
  }

  /** Whether there is an open stream. */
  has(peer: number): boolean {
    return this.streams.get(peer)?.open === true;
  }

  /** Whether something came over an open stream lately: whatever others say of that node, it lives. */
  hasRecentTraffic(peer: number): boolean {
    const stream = this.streams.get(peer);
    return stream !== undefined && stream.open && stream.silentMs(performance.now()) < RECENT_TRAFFIC_MS;
  }

  /**
   * Gives up the stream to a node that is taken for dead, unless it is heard: then it objects over that very
   * stream. If it lives after all, a new connection is there sooner than the old one heals.
   */
  drop(peer: number): void {
    if (this.hasRecentTraffic(peer)) return;
    const stream = this.streams.get(peer);
    this.streams.delete(peer);
    stream?.abandon();
    if (stream?.open === true) this.emit('closed', peer, true);
  }

  /** Ends one that is not needed any more. */
  release(peer: number): void {
    const stream = this.streams.get(peer);
    this.streams.delete(peer);
    stream?.close();
    if (stream?.open === true) this.emit('closed', peer, false);
  }

  /** Opens streams to the nodes in view, ends those that nobody uses or answers on. Periodic. */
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

  // What was in vain may have been too short for a slow machine: a little longer each time.
  private handshakeTimeoutMs({ isConnected, peer }: GossipStream): number {
    return isConnected
      ? HELLO_TIMEOUT_MS
      : DIAL_TIMEOUT_MS + 2 * (this.dialBackoffs.get(peer)?.backoffMs ?? 0);
  }

  private checkOpenStream(stream: GossipStream, isInView: boolean, nowMs: number): void {
    if (stream.unansweredMs(nowMs) > PING_TIMEOUT_MS) stream.fail();
    else if (!isInView && nowMs - stream.lastUsedMs > IDLE_TIMEOUT_MS) this.release(stream.peer);
  }

  /** Takes leave of all; `accept` and `send` do nothing any more. */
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

  // An incoming stream whose peer is known now: it stays, or the one that is there already does.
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
