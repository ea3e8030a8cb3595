// Compares the simulator's message size estimates (wire-size.ts) with the output of the agent's real encoder
// for typical messages.
import { encodeBootId } from '../../../../agent/cluster/gossip/boot-id';
import { encodeSwimMessage } from '../../../../agent/cluster/gossip/swim-messages';
import { LoadReportStore } from '../../../../agent/cluster/gossip/load-reports';
import { packRows } from '../../../../agent/cluster/gossip/load-rows';
import { packageDefinition, type GossipMessage, type LoadWindow } from '../../../../proto';
import type { WireEntry } from '../../../../scheduler/load-exchange/types';
import type { MembershipMessage, MemberUpdate } from '../../../../agent/cluster/swim/messages';
import { FRAMING_BYTES, gossipBytes, membershipBytes, reportBytes } from './wire-size';

interface Codec {
  readonly requestSerialize: (message: GossipMessage) => Buffer;
}

const { requestSerialize: encode } = (packageDefinition['krg.Peer'] as unknown as { Gossip: Codec }).Gossip;
const BOOT_ID = '0f8fad5b-d9cb-469f-a165-70867728950e';
const EPOCH = 1_795_000_000; // an agent's epoch is its start time in seconds

/** Builds typical load reports: mostly busy nodes of a 10,000-node cluster that has been up for a day. */
function entries(count: number): WireEntry[] {
  return Array.from({ length: count }, (_, index) => ({
    nodeId: 1 + index * 311,
    name: `n${index}`,
    bootEpoch: EPOCH,
    seq: 300_000 + index,
    ageMs: index * 30,
    cpus: 8,
    speed: 1,
    upperRunnable: 5.25,
    runnable: 4.5 + index / 8,
    reserved: index % 4 === 0 ? 1 : 0,
    exportAgeMs: 40_000 * (index % 3),
    freeMemoryBytes: 2 ** 33,
    totalMemoryBytes: 2 ** 34,
    degraded: false,
    interactive: false,
    admission: 'open',
  }));
}

function windowOf(sent: readonly WireEntry[]): LoadWindow {
  const reports = new LoadReportStore(
    (id) => sent.some(({ nodeId }) => nodeId === id),
    (id) => `n${id}`,
  );
  const facts = new Map<number, number>();
  for (const { nodeId, bootEpoch, seq, cpus, speed } of sent) {
    const metrics = {
      runnable: 4.5,
      guests: nodeId % 3,
      remoteCount: nodeId % 2,
      queuedJobs: 0,
      balance: true,
      usedPercent: 70,
      guestPercent: 20,
      unusedPercent: 50,
      gpusInUse: 0,
    };
    reports.updateSelf(
      nodeId,
      { report: { epoch: bootEpoch, seq }, metrics, freeMemoryBytes: 2 ** 33, sampledAtMs: 0 },
      {
        epoch: bootEpoch,
        cpus,
        speed,
        memTotalMib: 16_384,
        bootId: encodeBootId(BOOT_ID),
        agentVersion: '1.2.3',
        protocol: 0,
        mac: Buffer.of(2, 0, 0, 0, 0, 1),
        cpuFeatures: [],
        labels: [],
        gpus: 0,
      },
    );
  }
  reports.encodeUpdates(sent, facts); // static node facts are sent only once, so skip the first message
  return { wantsReply: true, reports: reports.encodeUpdates(sent, facts).reports };
}

const encodedGossip = (sent: readonly WireEntry[]): number =>
  encode({ window: packRows(windowOf(sent), () => EPOCH) }).length;

const update = (nodeId: number): MemberUpdate => ({
  nodeId,
  status: 'suspect',
  incarnation: 1,
  bootEpoch: EPOCH,
  bootId: BOOT_ID,
  by: nodeId + 1_000,
});
const updates = (count: number): MemberUpdate[] =>
  Array.from({ length: count }, (_, index) => update(1 + index * 311));

function expectClose(estimate: number, encoded: number): void {
  expect(estimate).toBeGreaterThanOrEqual(0.95 * (FRAMING_BYTES + encoded));
  expect(estimate).toBeLessThanOrEqual(1.05 * (FRAMING_BYTES + encoded));
}

test.each([1, 8, 32])('estimates a gossip window of %i reports to within five percent', (count) => {
  const sent = entries(count);
  expectClose(gossipBytes(sent, 0), encodedGossip(sent));
});

test('does not count the report about the receiver, which is not sent', () => {
  const sent = entries(8);
  expect(gossipBytes(sent, 1)).toBe(gossipBytes(sent.slice(1), 0));
});

test('estimates the load reports attached to a response to within five percent', () => {
  const sent = entries(8);
  expectClose(FRAMING_BYTES + reportBytes(sent), encode({ window: windowOf(sent) }).length);
});

const messages: [string, MembershipMessage][] = [
  ['a ping without updates', { kind: 'ping', seq: 170_000, updates: [] }],
  ['an ack with three updates', { kind: 'ack', seq: 170_000, updates: updates(3) }],
  ['32 rumors', { kind: 'rumors', updates: updates(32) }],
  ['a full state exchange', { kind: 'sync', wantsReply: true, members: updates(32) }],
];

test.each(messages)(
  'estimates the size of a failure detector message to within five percent: %s',
  (_, message) => {
    expectClose(membershipBytes(message), encode({ swim: [encodeSwimMessage(message)] }).length);
  },
);
