// One stream of gossip, whoever opened it: says hello, counts what it was told, and ends on purpose or by
// trouble.
import { connectivityState, type ClientDuplexStream, type ServerDuplexStream } from '@grpc/grpc-js';
import type { GossipHello__Output, GossipMessage, GossipMessage__Output, PeerClient } from '../../../proto';
import { classifyProbe } from './swim-messages';
import type { ExistingStream } from './duplicate-streams';
import { epochOfVersionKey } from './load-reports';
import { unpackRows, packRows } from './load-rows';

const MAX_UNSENT = 32; // messages; who does not read for seconds need not read old news later
const CLOSE_GRACE_MS = 10_000; // for a slow peer to read the farewell: what is cancelled before it did looks like a death
const REFUSED = /ECONNREFUSED|ECONNRESET/; // the machine is there and the agent is not

type Call =
  | ClientDuplexStream<GossipMessage, GossipMessage__Output>
  | ServerDuplexStream<GossipMessage__Output, GossipMessage>;

type Outbox = { -readonly [Part in 'facts' | 'swim']-?: NonNullable<GossipMessage[Part]> } & Pick<
  GossipMessage,
  'window'
>;

/**
 * How a stream ended: on purpose; broken off, or the dial refused, as when an agent dies; or without a sign
 * of anything.
 */
export type StreamEndReason = 'graceful' | 'broken' | 'no-response';

export interface StreamOwner {
  onHello(stream: GossipStream, onHello: GossipHello__Output): void;
  message(stream: GossipStream, message: GossipMessage__Output): void;
  /** It is of no more use. */
  onEnded(stream: GossipStream, endReason: StreamEndReason): void;
}

export class GossipStream implements ExistingStream {
  /** 0 until it is known who speaks. */
  peer = 0;
  /** Whose certificate its opener has shown; undefined when we opened it, and have looked at the peer's. */
  certifiedNodeId: number | undefined;
  /** Of the peer's agent; 0 until it has said hello. */
  epoch = 0;
  /** How many streams the peer had opened as it said hello. */
  dial = 0;
  /** What the peer was told of each node's facts, by node id. */
  readonly sentVersions = new Map<number, number>();
  /** Of the facts that the peer told, by node id. */
  private readonly receivedEpochs = new Map<number, number>();
  private readsRows = false;
  lastUsedMs: number;
  private lastReceivedMs: number;
  private oldestUnansweredPingMs: number | undefined; // the first probe since the last answer
  private outbox: Outbox | undefined;
  private isClosed = false;

  /** `client`: the connection it has for itself when we opened it. */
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

  /** Since the peer was heard on it, or since it was opened. */
  silentMs(nowMs: number): number {
    return nowMs - this.lastReceivedMs;
  }

  /** Whether the peer's agent has taken the connection: it is there, and hears what is said. */
  get isConnected(): boolean {
    const { client } = this;
    return (
      client === undefined || client.getChannel().getConnectivityState(false) === connectivityState.READY
    );
  }

  /**
   * What is said in one turn goes out as one message: waking the peer costs more than reading. False when too
   * much lies unsent already.
   */
  send({ facts = [], window, swim = [] }: GossipMessage): boolean {
    if (this.isClosed || this.call.writableLength > MAX_UNSENT) {
      this.sentVersions.clear(); // of what is lost now the peer must hear again
      return false;
    }
    if (this.outbox === undefined) {
      this.outbox = { facts: [], swim: [], window: null };
      queueMicrotask(() => this.flush());
    }
    if (classifyProbe({ swim }) === 'ping') this.oldestUnansweredPingMs ??= performance.now();
    this.outbox.facts.push(...facts);
    this.outbox.swim.push(...swim);
    this.outbox.window = window ?? this.outbox.window;
    return true;
  }

  /** Says who speaks; before anything else. `dial`: how many streams we have opened. */
  sendHello(from: number, epoch: number, dialCount: number): void {
    if (!this.isClosed) this.call.write({ hello: { from, epoch, dialCount, acceptsRows: true } });
  }

  private flush(): void {
    const message = this.outbox;
    this.outbox = undefined;
    if (message !== undefined && !this.isClosed)
      this.call.write({ ...message, window: this.encodeWindow(message.window) });
  }

  // What others say of the peer it does not read.
  private encodeWindow(window: GossipMessage['window']): GossipMessage['window'] {
    if (!window) return window;
    const filtered = { ...window, reports: window.reports?.filter(({ node }) => node !== this.peer) };
    return this.readsRows
      ? packRows(filtered, (node) => epochOfVersionKey(this.sentVersions.get(node)))
      : filtered;
  }

  /** Ends it on purpose, without a sign of trouble at the other end. */
  close(): void {
    if (this.isClosed) return;
    this.flush();
    this.call.write({ bye: true });
    this.closeCall();
  }

  /** How long probes on it have not been answered, in ms. */
  unansweredMs(nowMs: number): number {
    return this.oldestUnansweredPingMs === undefined ? 0 : nowMs - this.oldestUnansweredPingMs;
  }

  /** Ends an open stream that does not carry anything to the peer, or from it, any more. */
  fail(): void {
    this.terminate('broken');
  }

  /**
   * Gives up a stream that nobody answers on; if somebody does after all, it is no sign of trouble for them.
   */
  abandon(): void {
    if (!this.isClosed) this.call.write({ bye: true });
    this.terminate('no-response');
  }

  private receive(message: GossipMessage__Output): void {
    if (this.isClosed) return;
    this.lastReceivedMs = performance.now();
    // what was asked before it was open waited for that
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
    call.once('status', release); // the peer has read all and ended it, too
  }
}
