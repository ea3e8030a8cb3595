// Reports as rows of figures: that they arrive as they were, and that an agent that does not know rows is
// told in the old way.
import { EventEmitter } from 'node:events';
import type { ServerDuplexStream } from '@grpc/grpc-js';
import { unpackRows, packRows } from '../../../../../agent/cluster/gossip/load-rows';
import { GossipStream, type StreamOwner } from '../../../../../agent/cluster/gossip/stream';
import {
  packageDefinition,
  type GossipMessage,
  type GossipMessage__Output,
  type LoadReport__Output,
} from '../../../../../proto';

interface Codec {
  readonly requestSerialize: (message: GossipMessage) => Buffer;
  readonly requestDeserialize: (bytes: Buffer) => GossipMessage__Output;
}

const { requestSerialize: encode, requestDeserialize: decode } = (
  packageDefinition['krg.Peer'] as unknown as { Gossip: Codec }
).Gossip;
const roundTrip = (message: GossipMessage): GossipMessage__Output => decode(encode(message));
const EPOCH = 1_795_000_000;
const VERSIONS_PER_EPOCH = 1 << 10;

const report = (node: number, epoch = EPOCH): LoadReport__Output => ({
  node,
  epoch,
  seq: 86_400,
  ageMs: 321,
  upperCenti: 150,
  runnableCenti: 125,
  reservedCenti: 100,
  exportAgeDs: 123,
  memFreeMib: 21_345,
  guests: 3,
  remoteCount: 4,
  flags: 5,
  guestPercent: 80,
  usedPercent: 99,
  unusedPercent: 12,
});

describe('rows', () => {
  test('arrive as they were, with the epochs of the facts heard before and with them', () => {
    const facts = [{ node: 2, epoch: EPOCH + 2 }];
    const message = roundTrip({
      facts,
      window: packRows({ wantsReply: true, reports: [report(1), report(2, EPOCH + 2)] }, (node) =>
        node === 1 ? EPOCH : EPOCH + 2,
      ),
    });
    expect(message.window?.reports).toEqual([]);
    expect(unpackRows(message, new Map([[1, EPOCH]])).window).toEqual({
      wantsReply: true,
      reports: [report(1), report(2, EPOCH + 2)],
      rows: [],
      columns: 0,
    });
  });

  test('a report of another life than the facts keeps its epoch, and one without facts as well', () => {
    const reports = [report(1, EPOCH - 9), report(2)];
    const message = roundTrip({
      window: packRows({ wantsReply: false, reports }, (node) => (node === 1 ? EPOCH : undefined)),
    });
    expect(unpackRows(message, new Map([[1, EPOCH]])).window?.reports).toEqual(reports);
  });

  test('figures that a later version adds are passed over, and a row whose facts were not heard is, too', () => {
    const { rows = [], columns = 0 } = packRows({ reports: [report(1)] }, () => EPOCH);
    const longer = roundTrip({ window: { rows: [...rows, 7, ...rows, 7], columns: columns + 1 } });
    expect(unpackRows(longer, new Map([[1, EPOCH]])).window?.reports).toEqual([report(1), report(1)]);
    expect(unpackRows(longer, new Map()).window?.reports).toEqual([]);
  });

  test('a peer that tells of nodes that cannot be does not fill the memory', () => {
    const epochs = new Map<number, number>();
    unpackRows(
      roundTrip({
        facts: [
          { node: 1, epoch: EPOCH },
          { node: 2 ** 31, epoch: EPOCH },
        ],
      }),
      epochs,
    );
    expect([...epochs.keys()]).toEqual([1]);
  });

  test.each([[0], [99]])('rows of %i figures that are not there are none', (columns) => {
    expect(
      unpackRows(roundTrip({ window: { rows: [1, 2, 3], columns } }), new Map([[1, EPOCH]])).window?.reports,
    ).toEqual([]);
  });
});

describe('a stream', () => {
  const owner: StreamOwner = {
    onHello: (stream) => {
      stream.peer = 2;
      stream.epoch = 7;
    },
    message: () => undefined,
    onEnded: () => undefined,
  };

  /** What a peer that says hello in this way is sent of nodes 1 and 2, itself. */
  async function sentTo(hello: { readonly acceptsRows?: boolean }): Promise<GossipMessage | undefined> {
    const written: GossipMessage[] = [];
    const call = Object.assign(new EventEmitter(), {
      writableLength: 0,
      write: (message: GossipMessage) => void written.push(message),
    });
    const stream = new GossipStream(
      call as unknown as ServerDuplexStream<GossipMessage__Output, GossipMessage>,
      undefined,
      owner,
      0,
    );
    call.emit('data', roundTrip({ hello: { from: 2, epoch: 7, dialCount: 1, ...hello } }));
    for (const node of [1, 2]) stream.sentVersions.set(node, EPOCH * VERSIONS_PER_EPOCH + 1);
    stream.send({ window: { wantsReply: true, reports: [report(1), report(2)] } });
    await Promise.resolve();
    return written[0];
  }

  test('tells a peer that does not say that it reads rows each report by itself, and nothing about the peer', async () => {
    expect((await sentTo({}))?.window).toEqual({ wantsReply: true, reports: [report(1)] });
  });

  test('tells one that says so rows', async () => {
    expect((await sentTo({ acceptsRows: true }))?.window).toMatchObject({
      reports: [],
      rows: expect.arrayContaining([86_400]) as number[],
    });
  });
});
