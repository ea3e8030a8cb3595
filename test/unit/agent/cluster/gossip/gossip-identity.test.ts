// Tests the authentication of incoming gossip streams. A stream is accepted only under the node ID in the
// dialer's certificate, so no node can impersonate another node.
import { EventEmitter } from 'node:events';
import { PassThrough } from 'node:stream';
import type { ServerDuplexStream } from '@grpc/grpc-js';
import { GossipStreams } from '../../../../../agent/cluster/gossip/streams';
import type { Peers } from '../../../../../agent/cluster/rpc/peers';
import type { GossipMessage, GossipMessage__Output } from '../../../../../proto';

const node = (id: number): { id: number } => ({ id });
const peers = { self: node(1), otherMembers: [node(2), node(3)] } as unknown as Peers;

class FakeCall extends EventEmitter {
  readonly writableLength = 0;
  readonly written: GossipMessage[] = [];
  write(message: GossipMessage): void {
    this.written.push(message);
  }
  end(): void {
    /* the fake has no peer to notify */
  }
}

test.each([
  [2, [2]],
  [3, []],
  [0, []],
])('a hello from node 2 with the certificate of node %j opens streams to %j', (certificateNodeId, opened) => {
  const streams = new GossipStreams(peers, 1);
  streams.start();
  const call = new FakeCall();
  streams.accept(
    call as unknown as ServerDuplexStream<GossipMessage__Output, GossipMessage>,
    certificateNodeId,
  );
  call.emit('data', {
    hello: { from: 2, epoch: 7, dialCount: 1 },
    swim: [],
    facts: [],
    window: null,
    bye: false,
  });
  expect(streams.open).toEqual(opened);
  expect(call.written.some(({ bye }) => bye === true)).toBe(opened.length === 0);
});

test('accepts a stream that arrives before the agent has finished starting', () => {
  const streams = new GossipStreams(peers, 1);
  const call = new PassThrough({ objectMode: true }); // buffers unread messages, like a real stream
  streams.accept(call as unknown as ServerDuplexStream<GossipMessage__Output, GossipMessage>, 2);
  call.write({ hello: { from: 2, epoch: 7, dialCount: 1 }, swim: [], facts: [], window: null, bye: false });
  const opened = new Promise((resolve) => streams.on('opened', resolve));
  streams.start();
  return expect(opened).resolves.toBe(2);
});
