// The estimates of a simulation against what the agent's own encoder makes of typical messages.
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
const EPOCH = 1_795_000_000; // seconds, as agents count their starts

/** Nodes of a cluster of ten thousand, a day after their start, most of them with something to do. */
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
      balance: true,
      usedPercent: 70,
      guestPercent: 20,
      unusedPercent: 50,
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
        mac: Buffer.of(2, 0, 0, 0, 0, 1),
        cpuFeatures: [],
      },
    );
  }
  reports.encodeUpdates(sent, facts); // facts travel once
  return { wantsReply: true, reports: reports.encodeUpdates(sent, facts).reports };
}

const encodedGossip = (sent: readonly WireEntry[]): number =>
  encode({ window: packRows(windowOf(sent), () => EPOCH) }).length;

const update = (nodeId: number): MemberUpdate => ({
  nodeId,
  status: 'suspect',
  generation: 1,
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

test.each([1, 8, 32])('a window of %i reports is estimated to a twentieth', (count) => {
  const sent = entries(count);
  expectClose(gossipBytes(sent, 0), encodedGossip(sent));
});

test('who is told does not hear what others say of it', () => {
  const sent = entries(8);
  expect(gossipBytes(sent, 1)).toBe(gossipBytes(sent.slice(1), 0));
});

test('reports that come with an answer are estimated to a twentieth', () => {
  const sent = entries(8);
  expectClose(FRAMING_BYTES + reportBytes(sent), encode({ window: windowOf(sent) }).length);
});

const messages: [string, MembershipMessage][] = [
  ['a ping without news', { kind: 'ping', seq: 170_000, updates: [] }],
  ['an ack with three', { kind: 'ack', seq: 170_000, updates: updates(3) }],
  ['rumors', { kind: 'rumors', updates: updates(32) }],
  ['everything', { kind: 'sync', wantsReply: true, members: updates(32) }],
];

test.each(messages)("%s: the failure detector's message is estimated to a twentieth", (_, message) => {
  expectClose(membershipBytes(message), encode({ swim: [encodeSwimMessage(message)] }).length);
});
