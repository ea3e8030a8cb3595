// Tests that two nodes that dial each other simultaneously end up with a single gossip stream, at network
// latencies from 1 to 700 ms. A "dial" is an attempt to open a stream; later dials have higher numbers.
import { EventEmitter } from 'node:events';
import { connectivityState, type ServerDuplexStream } from '@grpc/grpc-js';
import {
  packageDefinition,
  type GossipMessage,
  type GossipMessage__Output,
  type PeerClient,
} from '../../../../../proto';
import type { Peers } from '../../../../../agent/cluster/rpc/peers';
import {
  shouldKeepExisting,
  type ExistingStream,
} from '../../../../../agent/cluster/gossip/duplicate-streams';
import { GossipStreams } from '../../../../../agent/cluster/gossip/streams';

const { requestSerialize: encode, requestDeserialize: decode } = (
  packageDefinition['krg.Peer'] as unknown as {
    Gossip: {
      requestSerialize: (message: GossipMessage) => Buffer;
      requestDeserialize: (bytes: Buffer) => GossipMessage__Output;
    };
  }
).Gossip;

const dialing: ExistingStream = { open: false, isConnected: true, epoch: 0, dial: 0 };
const open: ExistingStream = { open: true, isConnected: true, epoch: 7, dial: 3 };

describe('choosing between two streams', () => {
  test('keeps the stream from the lower node ID at both ends after simultaneous dials', () => {
    expect(shouldKeepExisting(dialing, 1, 2, { epoch: 7, dial: 4 })).toBe(true);
    expect(shouldKeepExisting(dialing, 2, 1, { epoch: 7, dial: 4 })).toBe(false);
  });

  test('gives up a dial that has not connected, because a firewall may block that direction', () => {
    expect(shouldKeepExisting({ ...dialing, isConnected: false }, 1, 2, { epoch: 7, dial: 4 })).toBe(false);
  });

  test('replaces an open stream with a later dial, but not with a delayed earlier dial', () => {
    expect(shouldKeepExisting(open, 1, 2, { epoch: 7, dial: 4 })).toBe(false);
    expect(shouldKeepExisting(open, 1, 2, { epoch: 7, dial: 3 })).toBe(true);
    expect(shouldKeepExisting(open, 2, 1, { epoch: 7, dial: 2 })).toBe(true);
  });

  test('prefers the stream with the newer epoch after the peer restarts', () => {
    expect(shouldKeepExisting(open, 1, 2, { epoch: 8, dial: 1 })).toBe(false);
    expect(shouldKeepExisting(open, 2, 1, { epoch: 6, dial: 4 })).toBe(true);
  });
});

/**
 * One end of a fake gRPC stream with a latency of `delayMs`. Cancelling the stream loses all messages that
 * the peer has not yet received.
 */
class SlowCall extends EventEmitter {
  readonly writableLength = 0;
  peerEnd!: SlowCall;
  private isCancelled = false;

  constructor(
    private readonly delayMs: number,
    private readonly upAtMs: number,
  ) {
    super();
  }

  write(message: GossipMessage): void {
    this.deliverLater(() => this.peerEnd.emit('data', decode(encode(message))));
  }

  end(): void {
    this.deliverLater(() => this.peerEnd.emit(this.peerEnd instanceof SlowDial ? 'status' : 'end'));
  }

  protected cancelPeerEnd(): void {
    this.isCancelled = true;
    setTimeout(() => this.peerEnd.emit('cancelled'), this.delayMs / 2);
  }

  private deliverLater(deliver: () => void): void {
    const waitMs = Math.max(0, this.upAtMs - performance.now()) + this.delayMs;
    setTimeout(() => !this.isCancelled && deliver(), waitMs);
  }
}

class SlowDial extends SlowCall {
  cancel(): void {
    this.cancelPeerEnd();
  }
}

describe('two nodes that dial simultaneously', () => {
  beforeEach(() => jest.useFakeTimers());
  afterEach(() => jest.useRealTimers());

  // Connecting takes two round trips, which is about three seconds at the highest latency.
  test.each([1, 200, 400, 700])('keep one stream at a latency of %d ms', (delayMs) => {
    const ids = [1, 2] as const;
    const disruptions: string[] = [];
    const nodes = new Map<number, GossipStreams>();
    const dial = (from: number, to: number): PeerClient => {
      const upAtMs = performance.now() + 4 * delayMs;
      const [callerEnd, calleeEnd] = [new SlowDial(delayMs, upAtMs), new SlowCall(delayMs, upAtMs)];
      [callerEnd.peerEnd, calleeEnd.peerEnd] = [calleeEnd, callerEnd];
      const call = calleeEnd as unknown as ServerDuplexStream<GossipMessage__Output, GossipMessage>;
      setTimeout(() => nodes.get(to)?.accept(call, from), 4 * delayMs);
      const stateNow = (): connectivityState =>
        performance.now() < upAtMs ? connectivityState.CONNECTING : connectivityState.READY;
      return {
        gossip: () => callerEnd,
        getChannel: () => ({ getConnectivityState: stateNow }),
        close: () => undefined,
      } as unknown as PeerClient;
    };
    for (const id of ids) {
      const [peerEnd] = ids.filter((candidate) => candidate !== id);
      const peers = {
        self: { id },
        otherMembers: [{ id: peerEnd }],
        gossipClient: (to: number) => dial(id, to),
      };
      const streams = new GossipStreams(peers as unknown as Peers, 7);
      streams.on('closed', () => disruptions.push(`n${id} closed`));
      streams.on('reset', () => disruptions.push(`n${id} reset`));
      streams.start();
      streams.maintain(new Set(), performance.now());
      nodes.set(id, streams);
    }
    // Both agents have run for a while before dialing, as when a machine has just joined.
    jest.advanceTimersByTime(1000);
    for (let elapsedMs = 0; elapsedMs < 20_000; elapsedMs += 100) {
      for (const id of ids)
        nodes.get(id)?.maintain(new Set(ids.filter((candidate) => candidate !== id)), performance.now());
      jest.advanceTimersByTime(100);
    }
    expect([disruptions, nodes.get(1)?.open, nodes.get(2)?.open]).toEqual([[], [2], [1]]);
  });
});
