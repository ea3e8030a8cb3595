// Tests the compact encoding of load reports as rows of integers, and the fallback to named fields for agents
// that do not support rows. A row omits the epoch (the ID of an agent's run) if the receiver can take the
// epoch from the node's facts (CPU count, speed, memory), which are sent separately.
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
  queuedJobs: 7,
  flags: 5,
  guestPercent: 80,
  usedPercent: 99,
  unusedPercent: 12,
  gpusInUse: 2,
});

describe('packed rows', () => {
  test('survive a round trip, taking epochs from earlier or accompanying facts', () => {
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

  test('keep the epoch of a report whose facts are missing or have another epoch', () => {
    const reports = [report(1, EPOCH - 9), report(2)];
    const message = roundTrip({
      window: packRows({ wantsReply: false, reports }, (node) => (node === 1 ? EPOCH : undefined)),
    });
    expect(unpackRows(message, new Map([[1, EPOCH]])).window?.reports).toEqual(reports);
  });

  test('ignore columns that a later version adds, and skip a row with unknown facts', () => {
    const { rows = [], columns = 0 } = packRows({ reports: [report(1)] }, () => EPOCH);
    const longer = roundTrip({ window: { rows: [...rows, 7, ...rows, 7], columns: columns + 1 } });
    expect(unpackRows(longer, new Map([[1, EPOCH]])).window?.reports).toEqual([report(1), report(1)]);
    expect(unpackRows(longer, new Map()).window?.reports).toEqual([]);
  });

  test('store no epoch for an impossible node ID, which bounds memory use', () => {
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

  test.each([[0], [99]])('yield no reports for the invalid column count %i', (columns) => {
    expect(
      unpackRows(roundTrip({ window: { rows: [1, 2, 3], columns } }), new Map([[1, EPOCH]])).window?.reports,
    ).toEqual([]);
  });
});

describe('a gossip stream', () => {
  const owner: StreamOwner = {
    onHello: (stream) => {
      stream.peer = 2;
      stream.epoch = 7;
    },
    message: () => undefined,
    onEnded: () => undefined,
  };

  /**
   * Sends the load reports of nodes 1 and 2 to node 2, which has sent `hello`. Returns the message written.
   */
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

  test('sends named fields to a peer without row support, and omits the report about that peer', async () => {
    expect((await sentTo({}))?.window).toEqual({ wantsReply: true, reports: [report(1)] });
  });

  test('sends rows to a peer that announces row support', async () => {
    expect((await sentTo({ acceptsRows: true }))?.window).toMatchObject({
      reports: [],
      rows: expect.arrayContaining([86_400]) as number[],
    });
  });
});
