// A stream of gossip is believed under the id in its opener's certificate only: no node speaks in another
// one's name.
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
    /* nobody listens */
  }
}

test.each([
  [2, [2]],
  [3, []],
  [0, []],
])('a hello of node 2 with the certificate of %j opens %j', (certificateNodeId, opened) => {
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

test('a stream that comes in while the agent starts is heard when somebody listens', () => {
  const streams = new GossipStreams(peers, 1);
  const call = new PassThrough({ objectMode: true }); // keeps what nobody has read yet, as a real one
  streams.accept(call as unknown as ServerDuplexStream<GossipMessage__Output, GossipMessage>, 2);
  call.write({ hello: { from: 2, epoch: 7, dialCount: 1 }, swim: [], facts: [], window: null, bye: false });
  const opened = new Promise((resolve) => streams.on('opened', resolve));
  streams.start();
  return expect(opened).resolves.toBe(2);
});
