// Tests the parts of gossip that do no I/O: the wire encoding of SWIM messages and load reports, and the
// journal entries about membership changes. "Facts" are a node's rarely changing properties, such as its CPU
// count. An epoch identifies one run of an agent, and derives from the agent's start time.
import {
  type LoadWindow__Output,
  type NodeFacts__Output,
  type ReserveReply,
  type ReserveReply__Output,
  packageDefinition,
  type GossipMessage,
  type GossipMessage__Output,
} from '../../../../../proto';
import { encodeBootId, decodeBootId } from '../../../../../agent/cluster/gossip/boot-id';
import {
  classifyProbe,
  decodeSwimMessage,
  encodeSwimMessage,
} from '../../../../../agent/cluster/gossip/swim-messages';
import { dropFutureEpochs } from '../../../../../agent/cluster/gossip/future-epochs';
import { LoadReportStore } from '../../../../../agent/cluster/gossip/load-reports';
import { formatNodeIds } from '../../../../../agent/cluster/swim/member-updates';
import { FailureDetector, describeChange } from '../../../../../agent/cluster/gossip/failure-detector';
import type { Journal } from '../../../../../agent/platform/daemon/log';
import type { Peers } from '../../../../../agent/cluster/rpc/peers';
import type { WireEntry } from '../../../../../scheduler/load-exchange/types';
import type { MembershipMessage } from '../../../../../agent/cluster/swim/messages';

interface Codec {
  readonly requestSerialize: (message: GossipMessage) => Buffer;
  readonly requestDeserialize: (bytes: Buffer) => GossipMessage__Output;
}

const { requestSerialize: encode, requestDeserialize: decode } = (
  packageDefinition['krg.Peer'] as unknown as { Gossip: Codec }
).Gossip;
interface ReplyCodec {
  readonly responseSerialize: (reply: ReserveReply) => Buffer;
  readonly responseDeserialize: (bytes: Buffer) => ReserveReply__Output;
}

const { responseSerialize: encodeReply, responseDeserialize: decodeReply } = (
  packageDefinition['krg.Peer'] as unknown as { Reserve: ReplyCodec }
).Reserve;
const BOOT_ID = '0f8fad5b-d9cb-469f-a165-70867728950e';

describe('failure detector messages', () => {
  const updates = [
    {
      nodeId: 3,
      status: 'suspect' as const,
      incarnation: 4,
      bootEpoch: 1_795_000_000,
      bootId: BOOT_ID,
      by: 2,
    },
  ];
  const messages: MembershipMessage[] = [
    { kind: 'ping', seq: 9, updates },
    { kind: 'ping', seq: 9, answered: true, updates },
    { kind: 'ack', seq: 9, updates: [] },
    { kind: 'ping-req', seq: 1, target: 3, updates },
    { kind: 'nack', seq: 1, target: 3, updates: [] },
    { kind: 'rumors', updates },
    {
      kind: 'sync',
      wantsReply: true,
      members: [...updates, { nodeId: 4, status: 'left', incarnation: 0, bootEpoch: 0, bootId: '', by: 4 }],
    },
  ];

  test.each(messages.map((message) => [message.kind, message] as const))(
    '%s survives encoding and decoding',
    (_, message) => {
      expect(decode(encode({ swim: [encodeSwimMessage(message)] })).swim.map(decodeSwimMessage)).toEqual([
        message,
      ]);
    },
  );

  test('classifies only pings and acks as probe traffic', () => {
    const classified = messages.map((message) => [
      message.kind,
      classifyProbe({ swim: [encodeSwimMessage(message)] }),
    ]);
    expect(classified).toEqual([
      ['ping', 'ping'],
      ['ping', 'ping'],
      ['ack', 'ack'],
      ['ping-req', undefined],
      ['nack', undefined],
      ['rumors', undefined],
      ['sync', undefined],
    ]);
    expect(classifyProbe({ window: { wantsReply: true, reports: [] } })).toBeUndefined();
  });

  test('drops updates whose epoch is far in the future', () => {
    const [nowS, yearS] = [1_795_000_000, 31_536_000];
    const messageWithEpoch = (epoch: number): GossipMessage__Output =>
      decode(
        encode({
          swim: [
            encodeSwimMessage({
              kind: 'rumors',
              updates: updates.map((original) => ({ ...original, bootEpoch: epoch })),
            }),
          ],
          facts: [{ node: 3, epoch }],
          window: { reports: [{ node: 3, epoch }] },
        }),
      );
    const { swim, facts, window } = dropFutureEpochs(messageWithEpoch(nowS + yearS), nowS);
    expect([swim[0]?.rumors, facts, window?.reports]).toEqual([[], [], []]);
    // A skew of 12 hours is tolerated, because a clock may be set to local time instead of UTC.
    expect(dropFutureEpochs(messageWithEpoch(nowS + 43_200), nowS)).toEqual(messageWithEpoch(nowS + 43_200));
  });

  test('ignores unknown message kinds', () => {
    expect(
      decodeSwimMessage({
        kind: 99,
        seq: 0,
        target: 0,
        wantsReply: false,
        answered: false,
        roundTripUs: 0,
        rumors: [],
      }),
    ).toBeUndefined();
    expect(
      decodeSwimMessage({
        kind: 0,
        seq: 0,
        target: 0,
        wantsReply: false,
        answered: false,
        roundTripUs: 0,
        rumors: [],
      }),
    ).toBeUndefined();
  });

  test('encodes a boot ID in 16 bytes', () => {
    expect(encodeBootId(BOOT_ID)).toHaveLength(16);
    expect(decodeBootId(encodeBootId(BOOT_ID))).toBe(BOOT_ID);
    expect(decodeBootId(Buffer.from('short'))).toBe('');
  });
});

describe('load reports', () => {
  const entry: WireEntry = {
    nodeId: 1,
    name: 'n1',
    bootEpoch: 1_795_000_000,
    seq: 86_400,
    ageMs: 321,
    cpus: 2.5,
    speed: 1.25,
    upperRunnable: 1.5,
    runnable: 1.25,
    reserved: 2,
    exportAgeMs: 12_300,
    freeMemoryBytes: 21_345 * 2 ** 20,
    totalMemoryBytes: 24_000 * 2 ** 20,
    degraded: true,
    interactive: true,
    admission: 'draining',
  };
  const ids = new Set([1, 2, 3]);
  const nameOf = (id: number): string => `n${id}`;
  const createSender = (seq = 1): LoadReportStore => {
    const reports = new LoadReportStore((id) => ids.has(id), nameOf);
    reports.updateSelf(
      1,
      {
        report: { epoch: entry.bootEpoch, seq },
        metrics: {
          runnable: 1.25,
          guests: 3,
          remoteCount: 4,
          queuedJobs: 0,
          balance: true,
          usedPercent: 99,
          guestPercent: 80,
          unusedPercent: 12,
          gpusInUse: 0,
        },
        freeMemoryBytes: 0,
        sampledAtMs: 0,
      },
      {
        epoch: entry.bootEpoch,
        cpus: entry.cpus,
        speed: entry.speed,
        memTotalMib: 24_000,
        bootId: encodeBootId(BOOT_ID),
        agentVersion: '1.2.3',
        protocol: 0,
        mac: Buffer.of(2, 0, 0, 0, 0, 1),
        labels: [],
        gpus: 0,
        cpuFeatures: ['avx2', 'sse4_2'],
      },
    );
    return reports;
  };
  const roundTrip = (message: GossipMessage): { facts: NodeFacts__Output[]; window: LoadWindow__Output } => {
    const { facts, window } = decode(encode(message));
    return { facts, window: window ?? { wantsReply: false, reports: [], rows: [], columns: 0 } };
  };

  test('survive encoding and decoding, including the display metrics', () => {
    const { facts, reports } = createSender().encodeUpdates([entry], new Map());
    const { facts: receivedFacts, window } = roundTrip({ facts, window: { reports } });
    const receiver = new LoadReportStore((id) => ids.has(id), nameOf);
    expect(receiver.decodeUpdates(receivedFacts, window, 2, 1000)).toEqual([entry]);
    expect(receiver.get(1)).toMatchObject({
      metrics: {
        runnable: 1.25,
        guests: 3,
        remoteCount: 4,
        queuedJobs: 0,
        balance: true,
        usedPercent: 99,
        guestPercent: 80,
        unusedPercent: 12,
        gpusInUse: 0,
      },
      sampledAtMs: 679,
    });
  });

  test('are usable from a Reserve reply once gossip has delivered the node facts', () => {
    const { facts, reports } = createSender().encodeUpdates([entry], new Map());
    const reply = decodeReply(
      encodeReply({ granted: false, runnable: 2, refusalKind: 'busy', reason: 'full', updates: reports }),
    );
    const receiver = new LoadReportStore((id) => ids.has(id), nameOf);
    expect(receiver.decodeUpdates([], { reports: reply.updates }, 2, 1000)).toEqual([]);
    receiver.decodeUpdates(roundTrip({ facts }).facts, { reports: [] }, 2, 1000);
    expect(receiver.decodeUpdates([], { reports: reply.updates }, 2, 1000)).toEqual([entry]);
  });

  test('take at most 41 bytes, because facts are sent once per stream', () => {
    const reports = createSender();
    const sent = new Map<number, number>();
    expect(reports.encodeUpdates([entry], sent).facts).toHaveLength(1);
    const again = reports.encodeUpdates([entry], sent);
    expect(again.facts).toHaveLength(0);
    // The extra 4 bytes are the protobuf headers of the window and of the report.
    expect(encode({ window: { reports: again.reports } }).length).toBeLessThanOrEqual(41 + 4);
    expect(reports.encodeUpdates([entry], new Map()).facts).toHaveLength(1);
  });

  test('include the facts again after the facts change', () => {
    const reports = createSender();
    const sent = new Map<number, number>();
    reports.encodeUpdates([entry], sent);
    reports.updateSelf(
      1,
      {
        report: { epoch: entry.bootEpoch, seq: 2 },
        metrics: {
          runnable: 0,
          guests: 0,
          remoteCount: 0,
          queuedJobs: 0,
          balance: true,
          usedPercent: 0,
          guestPercent: 0,
          unusedPercent: 0,
          gpusInUse: 0,
        },
        freeMemoryBytes: 0,
        sampledAtMs: 0,
      },
      {
        epoch: entry.bootEpoch,
        cpus: 1,
        speed: 1,
        memTotalMib: 24_000,
        bootId: encodeBootId(BOOT_ID),
        agentVersion: '1.2.3',
        protocol: 0,
        mac: Buffer.of(2, 0, 0, 0, 0, 1),
        labels: [],
        gpus: 0,
        cpuFeatures: ['avx2', 'sse4_2'],
      },
    );
    expect(reports.encodeUpdates([entry], sent).facts).toMatchObject([{ cpus: 1, version: 2 }]);
  });

  test('are ignored if stale, about the receiver itself, or about a non-member', () => {
    const { facts, reports } = createSender().encodeUpdates([entry], new Map());
    const { facts: receivedFacts, window } = roundTrip({ facts, window: { reports } });
    const receiver = new LoadReportStore((id) => ids.has(id), nameOf);
    receiver.decodeUpdates(receivedFacts, window, 2, 1000);
    const older = { ...window, reports: window.reports.map((report) => ({ ...report, seq: 5, guests: 77 })) };
    receiver.decodeUpdates([], older, 2, 2000);
    expect(receiver.get(1)?.metrics.guests).toBe(3);
    expect(
      new LoadReportStore((id) => ids.has(id), nameOf).decodeUpdates(receivedFacts, window, 1, 0),
    ).toEqual([]);
    expect(new LoadReportStore((id) => id === 2, nameOf).decodeUpdates(receivedFacts, window, 2, 0)).toEqual(
      [],
    );
  });
});

describe('journal entries', () => {
  const nameOf = (id: number): string => `n${id}`;
  const change = {
    kind: 'changed',
    nodeId: 3,
    previous: 'suspect',
    rebooted: false,
    reason: 'node 2 says so of node 3',
  } as const;

  test.each([
    [{ ...change, status: 'dead' as const }, 'n3 is declared dead: n2 says so of n3'],
    [
      { ...change, status: 'dead' as const, reason: `suspected by ${formatNodeIds([4, 7, 9])}` },
      'n3 is declared dead: suspected by n4, n7 and n9',
    ],
    [{ ...change, status: 'alive' as const }, 'n3 is back (was suspected)'],
    [{ ...change, status: 'alive' as const, previous: 'alive' as const }, 'the agent of n3 restarted'],
    [{ ...change, status: 'alive' as const, rebooted: true }, 'n3 was rebooted'],
    [{ ...change, status: 'left' as const }, 'n3 has left'],
  ])('describes %o', (effect, expectedMessage) =>
    expect(describeChange(effect, nameOf)).toBe(expectedMessage),
  );

  function createDetector(): { detector: FailureDetector; sent: string[] } {
    const members = [{ id: 1 }, { id: 3 }];
    const peers = { self: { id: 1 }, members, otherMembers: [{ id: 3 }], name: nameOf, on: () => undefined };
    const sent: string[] = [];
    const journal = { add: (_kind: string, text: string) => sent.push(text) } as unknown as Journal;
    const detector = new FailureDetector(peers as unknown as Peers, { epoch: 1, bootId: '' }, journal);
    detector.start();
    return { detector, sent };
  }

  test('logs only the arrival of a starting node, and omits a refuted suspicion', () => {
    const { detector, sent } = createDetector();
    const receiveStatus = (status: 'alive' | 'dead' | 'suspect', incarnation: number): void =>
      detector.step({
        kind: 'message',
        from: 3,
        message: {
          kind: 'rumors',
          updates: [{ nodeId: 3, status, incarnation, bootId: '', bootEpoch: 1, by: 2 }],
        },
      });
    receiveStatus('dead', 0);
    expect(detector.statusOf(3)).toBe('dead');
    detector.onConnected(3);
    receiveStatus('alive', 1);
    receiveStatus('suspect', 1);
    expect(detector.statusOf(3)).toBe('suspect');
    receiveStatus('alive', 2);
    expect(sent).toEqual(['n3 is connected']);
    receiveStatus('dead', 2);
    receiveStatus('alive', 3);
    expect(sent.slice(1)).toEqual([
      expect.stringMatching(/^n3 is declared dead/),
      'n3 is back (was declared dead)',
    ]);
  });

  test('rate-limits entries about a member that keeps announcing restarts', () => {
    const { detector, sent } = createDetector();
    detector.onConnected(3);
    const update = { nodeId: 3, status: 'alive', incarnation: 0, bootId: '', by: 3 } as const;
    for (let bootEpoch = 1; bootEpoch < 500; bootEpoch += 1)
      detector.step({
        kind: 'message',
        from: 3,
        message: { kind: 'rumors', updates: [{ ...update, bootEpoch }] },
      });
    expect(sent).toHaveLength(31);
    expect(sent.at(-1)).toBe(
      'the agent of n3 restarted; further changes of this node are not logged for a few minutes',
    );
  });
});
