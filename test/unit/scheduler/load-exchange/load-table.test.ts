// The bulletin board: newest wins whatever the order of messages, ages travel, sizes are bounded.
import fc from 'fast-check';
import {
  mergeLoadTable,
  selectEntries,
  withoutNonMembers,
} from '../../../../scheduler/load-exchange/load-table';
import { type LoadTable, type WireEntry } from '../../../../scheduler/load-exchange/types';
import { TableMerge } from '../../../../scheduler/load-exchange/merge';
import { SortedLoadTable } from '../../../../scheduler/load-exchange/sorted-load-table';
import { DEFAULT_GOSSIP } from '../../../../scheduler/config/config';
import { aWireEntry, anEntry } from '../fixtures';

const NOW = 1_000_000;
const merge = (
  loadTable: LoadTable,
  entries: readonly WireEntry[],
  now = NOW,
  config = DEFAULT_GOSSIP,
): LoadTable => mergeLoadTable(loadTable, entries, 1, now, config);
const sorted = (loadTable: LoadTable): unknown => [...loadTable].sort(([left], [right]) => left - right);

/**
 * Reports as honest nodes make them: one sequence number, one content; only the age differs by the way it
 * came.
 */
const arbitraryEntries = fc.array(
  fc
    .record({
      nodeId: fc.integer({ min: 2, max: 6 }),
      bootEpoch: fc.integer({ min: 1, max: 2 }),
      seq: fc.nat(5),
      late: fc.nat(3),
    })
    .map(({ nodeId, bootEpoch, seq, late }) =>
      aWireEntry(nodeId, {
        bootEpoch,
        seq,
        upperRunnable: (nodeId * 7 + seq) % 5,
        ageMs: (12 - seq - 6 * (bootEpoch - 1)) * 100 - late * 10,
      }),
    ),
  { maxLength: 20 },
);

test('merging in any order, in any parts and twice gives the same board', () => {
  fc.assert(
    fc.property(arbitraryEntries, arbitraryEntries, (first, second) => {
      const once = merge(merge(new Map(), first), second);
      expect(sorted(merge(merge(new Map(), second), first))).toEqual(sorted(once));
      expect(sorted(merge(new Map(), [...second, ...first].reverse()))).toEqual(sorted(once));
      expect(sorted(merge(merge(once, first), second))).toEqual(sorted(once));
    }),
  );
});

test('per node the newest by boot, then by sequence, stays', () => {
  const loadTable = merge(new Map(), [
    aWireEntry(2, { seq: 7 }),
    aWireEntry(2, { seq: 9, upperRunnable: 3 }),
    aWireEntry(2, { seq: 8 }),
    aWireEntry(3, { bootEpoch: 5, seq: 1, upperRunnable: 4 }),
    aWireEntry(3, { bootEpoch: 4, seq: 99 }),
  ]);
  expect([...loadTable.values()].map(({ nodeId, upperRunnable }) => [nodeId, upperRunnable])).toEqual([
    [2, 3],
    [3, 4],
  ]);
});

test('ages become times of the own clock, and the older of two ages of one report is believed', () => {
  const loadTable = merge(new Map(), [
    aWireEntry(2, { ageMs: 300 }),
    aWireEntry(2, { ageMs: 700 }),
    aWireEntry(2, { ageMs: 500 }),
  ]);
  expect(loadTable.get(2)?.sampledAtMs).toBe(NOW - 700);
  expect(loadTable.get(2)).not.toHaveProperty('ageMs');
});

test('a report that travels on carries the age it had and the time it lay on the board', () => {
  const loadTable = merge(new Map(), [aWireEntry(2, { ageMs: 300 })]);
  expect([...selectEntries(loadTable, undefined, NOW + 200, DEFAULT_GOSSIP)][0]?.ageMs).toBe(500);
});

test('news about ourselves and nonsense are not kept', () => {
  const invalid: Partial<WireEntry>[] = [
    { upperRunnable: Number.NaN },
    { upperRunnable: -1 },
    { cpus: 0 },
    { speed: -1 },
    { cpus: Infinity },
    { ageMs: -5 },
    { ageMs: Number.NaN },
    { seq: Infinity },
    { freeMemoryBytes: Number.NaN },
    { bootEpoch: Number.NaN },
  ];
  expect(merge(new Map(), [aWireEntry(1), ...invalid.map((entry) => aWireEntry(2, entry))]).size).toBe(0);
});

test('what is too old is dropped and not told on', () => {
  const loadTable = merge(new Map(), [aWireEntry(2, { ageMs: 59_000 }), aWireEntry(3, { ageMs: 61_000 })]);
  expect([...loadTable.keys()]).toEqual([2]);
  expect([...selectEntries(loadTable, undefined, NOW + 2_000, DEFAULT_GOSSIP)]).toEqual([]);
  expect(merge(loadTable, [], NOW + 2_000).size).toBe(0);
});

test('the board and the message are bounded, and hold the freshest', () => {
  const entries = Array.from({ length: 300 }, (_, index) => aWireEntry(index + 2, { ageMs: 300 - index }));
  const loadTable = merge(new Map(), entries);
  expect(loadTable.size).toBe(64);
  expect(Math.min(...loadTable.keys())).toBe(2 + 300 - 64);
  const window = selectEntries(loadTable, anEntry(1, { sampledAtMs: NOW - 900 }), NOW, DEFAULT_GOSSIP);
  expect(window).toHaveLength(DEFAULT_GOSSIP.windowSize);
  const sent = [...window];
  expect(sent).toHaveLength(DEFAULT_GOSSIP.windowSize);
  expect(sent[0]).toMatchObject({ nodeId: 1, ageMs: 900 });
  expect(sent[1]).toMatchObject({ nodeId: 301, ageMs: 1 });
});

test('only the first thousand entries of a message are read', () => {
  const entries = Array.from({ length: 2_000 }, (_, index) =>
    aWireEntry(index + 2, { ageMs: 2_000 - index }),
  );
  expect(Math.max(...merge(new Map(), entries).keys())).toBe(1_025);
});

test('who left the cluster leaves the board', () => {
  const loadTable = merge(new Map(), [aWireEntry(2), aWireEntry(3)]);
  expect([
    ...withoutNonMembers(
      loadTable,
      new Map([
        [3, 'alive'],
        [4, 'alive'],
      ]),
    ).keys(),
  ]).toEqual([3]);
});

test('the board that was given is never changed', () => {
  const loadTable = merge(new Map(), [aWireEntry(2)]);
  const before = JSON.stringify([...loadTable]);
  merge(loadTable, [aWireEntry(2, { seq: 9 }), aWireEntry(3)]);
  expect(JSON.stringify([...loadTable])).toBe(before);
});

/**
 * What the board is to be, written as plainly as possible: the best report of each node, the freshest of
 * these.
 */
function referenceMerge(entries: readonly WireEntry[], now: number, size: number): unknown {
  const best = new Map<number, WireEntry>();
  for (const entry of entries) {
    const existing = best.get(entry.nodeId);
    const order =
      existing === undefined
        ? 1
        : entry.bootEpoch - existing.bootEpoch || entry.seq - existing.seq || entry.ageMs - existing.ageMs;
    if (order > 0) best.set(entry.nodeId, entry);
  }
  const freshest = [...best.values()].sort(
    (left, right) => left.ageMs - right.ageMs || left.nodeId - right.nodeId,
  );
  return freshest
    .slice(0, size)
    .map(({ nodeId, bootEpoch, seq, ageMs }) => [nodeId, bootEpoch, seq, now - ageMs]);
}

test('a board is what the plainest possible merge of one message gives, in its order', () => {
  fc.assert(
    fc.property(arbitraryEntries, fc.integer({ min: 1, max: 6 }), (entries, tableSize) => {
      const loadTable = merge(new Map(), entries, NOW, { ...DEFAULT_GOSSIP, tableSize });
      expect(
        [...loadTable.values()].map(({ nodeId, bootEpoch, seq, sampledAtMs }) => [
          nodeId,
          bootEpoch,
          seq,
          sampledAtMs,
        ]),
      ).toEqual(referenceMerge(entries, NOW, tableSize));
      expect([...loadTable.keys()]).toEqual([...loadTable.values()].map(({ nodeId }) => nodeId));
      for (const [nodeId, entry] of loadTable)
        expect([loadTable.has(nodeId), loadTable.get(nodeId)]).toEqual([true, entry]);
      expect([loadTable.has(99), loadTable.get(99)]).toEqual([false, undefined]);
    }),
  );
});

test('whatever way news took, its age is the truth, less at most the time it was under way', () => {
  const hop = fc.record({
    from: fc.nat(5),
    to: fc.nat(5),
    delayMs: fc.nat(300),
    pauseMs: fc.nat(300),
    samples: fc.boolean(),
  });
  fc.assert(
    fc.property(fc.array(hop, { maxLength: 60 }), (hops) => {
      const clocks = [0, 7_000, 100, 90_000, 3, 500]; // what each shows at time 0: no two agree
      const clock = (node: number, now: number): number => now + (clocks[node] ?? 0);
      const boards = clocks.map((): LoadTable => new Map());
      const sampledAt = new Map<string, number>();
      const ownEntries = clocks.map((_, node) => anEntry(node + 1, { seq: 0, sampledAtMs: clock(node, 0) }));
      let now = 0;
      let transitMs = 0;
      for (const { from, to, delayMs, pauseMs, samples } of hops) {
        now += pauseMs;
        const { seq } = ownEntries[from] ?? anEntry(1);
        if (samples) ownEntries[from] = anEntry(from + 1, { seq: seq + 1, sampledAtMs: clock(from, now) });
        if (samples) sampledAt.set(`${from + 1} ${seq + 1}`, now);
        const sent = selectEntries(
          boards[from] ?? new Map(),
          ownEntries[from],
          clock(from, now),
          DEFAULT_GOSSIP,
        );
        now += delayMs;
        transitMs += delayMs;
        boards[to] = mergeLoadTable(boards[to] ?? new Map(), sent, to + 1, clock(to, now), DEFAULT_GOSSIP);
        for (const entry of boards[to]?.values() ?? []) {
          const late = entry.sampledAtMs - clock(to, sampledAt.get(`${entry.nodeId} ${entry.seq}`) ?? 0);
          expect(late).toBeGreaterThanOrEqual(0);
          expect(late).toBeLessThanOrEqual(transitMs);
        }
      }
    }),
  );
});

test('after millions of merges a node is still on the board once', () => {
  const empty = SortedLoadTable.of(new Map());
  // as many as the stamps of a merge are numbered for
  for (let merges = 0; merges < 2 ** 21; merges += 1) new TableMerge(empty, 0);
  expect([...merge(empty, [aWireEntry(2, { seq: 1 }), aWireEntry(2, { seq: 2 })]).values()]).toMatchObject([
    { nodeId: 2, seq: 2 },
  ]);
});

test('a board knows how fast the fastest node is that it was told of, by entries or by a board passed on', () => {
  const sent = merge(new Map(), [aWireEntry(2, { speed: 1 }), aWireEntry(3, { speed: 4 })]);
  const forwarded = mergeLoadTable(
    new Map(),
    selectEntries(sent, anEntry(4, { speed: 2 }), NOW, DEFAULT_GOSSIP),
    1,
    NOW,
    DEFAULT_GOSSIP,
  );
  expect([sent, forwarded].map((loadTable) => SortedLoadTable.of(loadTable).maxSpeed)).toEqual([4, 4]);
});
