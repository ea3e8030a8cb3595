// Tests the load table, in which each node keeps the latest load reports that it has received by gossip. The
// newest report wins regardless of message order, reports carry an age instead of a timestamp, and the table
// and the messages have bounded sizes.
import * as fc from 'fast-check';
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
 * Generates reports like those of well-behaved nodes. Reports with the same node, boot epoch and sequence
 * number have the same content, and differ only in age because they took different routes.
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

test('gives the same table regardless of order, batching and duplicates', async () => {
  await fc.assert(
    fc.property(arbitraryEntries, arbitraryEntries, (first, second) => {
      const once = merge(merge(new Map(), first), second);
      expect(sorted(merge(merge(new Map(), second), first))).toEqual(sorted(once));
      expect(sorted(merge(new Map(), [...second, ...first].reverse()))).toEqual(sorted(once));
      expect(sorted(merge(merge(once, first), second))).toEqual(sorted(once));
    }),
  );
});

test('keeps the newest report of each node, by boot epoch and then by sequence number', () => {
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

test('converts ages to local clock times, and uses the greatest age of a duplicated report', () => {
  const loadTable = merge(new Map(), [
    aWireEntry(2, { ageMs: 300 }),
    aWireEntry(2, { ageMs: 700 }),
    aWireEntry(2, { ageMs: 500 }),
  ]);
  expect(loadTable.get(2)?.sampledAtMs).toBe(NOW - 700);
  expect(loadTable.get(2)).not.toHaveProperty('ageMs');
});

test('adds the time spent in the table to the age of a forwarded report', () => {
  const loadTable = merge(new Map(), [aWireEntry(2, { ageMs: 300 })]);
  expect([...selectEntries(loadTable, undefined, NOW + 200, DEFAULT_GOSSIP)][0]?.ageMs).toBe(500);
});

test('ignores invalid reports and reports about the local node', () => {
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

test('drops expired reports and does not forward them', () => {
  const loadTable = merge(new Map(), [aWireEntry(2, { ageMs: 59_000 }), aWireEntry(3, { ageMs: 61_000 })]);
  expect([...loadTable.keys()]).toEqual([2]);
  expect([...selectEntries(loadTable, undefined, NOW + 2_000, DEFAULT_GOSSIP)]).toEqual([]);
  expect(merge(loadTable, [], NOW + 2_000).size).toBe(0);
});

test('limits the table and each message to the freshest reports', () => {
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

test('reads only the first 1024 entries of a message', () => {
  const entries = Array.from({ length: 2_000 }, (_, index) =>
    aWireEntry(index + 2, { ageMs: 2_000 - index }),
  );
  expect(Math.max(...merge(new Map(), entries).keys())).toBe(1_025);
});

test('removes the reports of nodes that left the cluster', () => {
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

test('does not modify the input table', () => {
  const loadTable = merge(new Map(), [aWireEntry(2)]);
  const before = JSON.stringify([...loadTable]);
  merge(loadTable, [aWireEntry(2, { seq: 9 }), aWireEntry(3)]);
  expect(JSON.stringify([...loadTable])).toBe(before);
});

/**
 * A simple reference implementation of the merge. Takes the newest report of each node, and keeps the `size`
 * freshest of those reports.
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

test('matches the reference merge in content and order', async () => {
  await fc.assert(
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

test('underestimates the age of a report by at most the network transit time, on any route', async () => {
  const hop = fc.record({
    from: fc.nat(5),
    to: fc.nat(5),
    delayMs: fc.nat(300),
    pauseMs: fc.nat(300),
    samples: fc.boolean(),
  });
  await fc.assert(
    fc.property(fc.array(hop, { maxLength: 60 }), (hops) => {
      const clocks = [0, 7_000, 100, 90_000, 3, 500]; // Clock offset of each node; all differ.
      const clock = (node: number, now: number): number => now + (clocks[node] ?? 0);
      const loadTables = clocks.map((): LoadTable => new Map());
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
          loadTables[from] ?? new Map(),
          ownEntries[from],
          clock(from, now),
          DEFAULT_GOSSIP,
        );
        now += delayMs;
        transitMs += delayMs;
        loadTables[to] = mergeLoadTable(
          loadTables[to] ?? new Map(),
          sent,
          to + 1,
          clock(to, now),
          DEFAULT_GOSSIP,
        );
        for (const entry of loadTables[to]?.values() ?? []) {
          const late = entry.sampledAtMs - clock(to, sampledAt.get(`${entry.nodeId} ${entry.seq}`) ?? 0);
          expect(late).toBeGreaterThanOrEqual(0);
          expect(late).toBeLessThanOrEqual(transitMs);
        }
      }
    }),
  );
});

test('keeps one entry per node after millions of merges', () => {
  const empty = SortedLoadTable.of(new Map());
  // All merges share a scratch array and tag their entries with a growing counter (`base` in merge.ts). Run
  // enough merges to make that counter wrap around.
  for (let merges = 0; merges < 2 ** 21; merges += 1) new TableMerge(empty, 0);
  expect([...merge(empty, [aWireEntry(2, { seq: 1 }), aWireEntry(2, { seq: 2 })]).values()]).toMatchObject([
    { nodeId: 2, seq: 2 },
  ]);
});

test('tracks the highest node speed, from individual reports and from a forwarded table', () => {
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
