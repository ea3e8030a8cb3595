// Tests which nodes are eligible migration targets, and how the scheduler picks the best target. A node's
// stretch is the wall time that one second of work takes on the node.
import type { Candidate } from '../../../../scheduler/policies/candidates';
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';
import type { LoadEntry } from '../../../../scheduler/load-exchange/types';
import type { MemberStatus } from '../../../../agent/cluster/swim/messages';
import { bestOffer, findTargets, type TargetInput } from '../../../../scheduler/policies/targets';
import { GIB, aProcess, anEntry } from '../fixtures';

const NOW = 10_000;
const input = (entries: readonly LoadEntry[], overrides: Partial<TargetInput> = {}): TargetInput => ({
  loadTable: new Map(entries.map((entry) => [entry.nodeId, entry])),
  members: new Map(entries.map(({ nodeId }) => [nodeId, 'alive'])),
  assumedLoads: new Map(),
  nodeBackoffs: new Map(),
  ...overrides,
});
const fresh = (nodeId: number, upperRunnable = 0, entry: Partial<LoadEntry> = {}): LoadEntry =>
  anEntry(nodeId, { upperRunnable, sampledAtMs: NOW, ...entry });
const ids = (entries: readonly LoadEntry[], overrides?: Partial<TargetInput>): number[] =>
  findTargets(input(entries, overrides), NOW, DEFAULT_POLICY).map(({ entry }) => entry.nodeId);
const candidate = (rssBytes = 0): Candidate => ({
  process: aProcess(7, { rssBytes }),
  smoothedLoad: 1,
  demand: 1,
  rank: 2,
});
const best = (
  entries: readonly LoadEntry[],
  rng = () => 0,
  overrides: { rssBytes?: number; refusedBy?: number; below?: number } = {},
): number | undefined =>
  bestOffer(
    candidate(overrides.rssBytes),
    findTargets(input(entries), NOW, DEFAULT_POLICY),
    { isWorthwhile: ({ cost }) => cost < (overrides.below ?? Infinity), refusedBy: overrides.refusedBy },
    DEFAULT_POLICY,
    rng,
  )?.target.entry.nodeId;

test('accepts load reports up to 2 s old', () => {
  expect(ids([fresh(2, 0, { sampledAtMs: NOW - 2_000 }), fresh(3, 0, { sampledAtMs: NOW - 2_001 })])).toEqual(
    [2],
  );
});

test('excludes blocked, draining, suspect, dead and unknown nodes', () => {
  const entries = [
    fresh(2, 0, { admission: 'blocked' }),
    fresh(3, 0, { admission: 'draining' }),
    fresh(4),
    fresh(5),
    fresh(6),
    fresh(7),
  ];
  const members = new Map<number, MemberStatus>([
    [2, 'alive'],
    [3, 'alive'],
    [4, 'suspect'],
    [5, 'dead'],
    [7, 'alive'],
  ]);
  expect(ids(entries, { members })).toEqual([7]);
});

test('excludes a node during its backoff after a refusal', () => {
  const nodeBackoffs = new Map([
    [2, { failures: 1, untilMs: NOW + 1, refusedBy: 2 }],
    [3, { failures: 1, untilMs: NOW, refusedBy: 3 }],
  ]);
  expect(ids([fresh(2), fresh(3)], { nodeBackoffs })).toEqual([3]);
});

test('picks the node with the lowest stretch, considering CPU count and speed', () => {
  expect(best([fresh(2, 3), fresh(3, 1), fresh(4, 2)])).toBe(3);
  expect(best([fresh(2, 3), fresh(3, 6, { cpus: 4 })])).toBe(3);
  expect(best([fresh(2, 3), fresh(3, 4, { speed: 2 })])).toBe(3);
});

test('picks the least loaded node among nodes with a spare CPU', () => {
  expect(best([fresh(2, 6, { cpus: 8 }), fresh(3, 1, { cpus: 8 }), fresh(4, 4, { cpus: 8 })])).toBe(3);
});

test('picks randomly among nodes whose loads differ by at most 0.5', () => {
  const entries = [fresh(2, 1), fresh(3, 1.5), fresh(4, 1.6)];
  expect([0, 0.49, 0.5, 0.999].map((draw) => best(entries, () => draw))).toEqual([2, 2, 3, 3]);
});

test('requires free memory for the process plus a 10 percent margin', () => {
  const entries = [fresh(2, 0, { freeMemoryBytes: GIB }), fresh(3, 5, { freeMemoryBytes: 2 * GIB })];
  expect(best(entries, undefined, { rssBytes: GIB })).toBe(3);
  expect(best(entries, undefined, { rssBytes: GIB / 1.1 })).toBe(2);
  expect(best(entries, undefined, { rssBytes: 2 * GIB })).toBeUndefined();
});

test('picks the node that last refused the process only when no other node is worthwhile', () => {
  const entries = [fresh(2, 0), fresh(3, 4)];
  expect(best(entries, undefined, { refusedBy: 2 })).toBe(3);
  expect(best(entries, undefined, { refusedBy: 2, below: 3 })).toBe(2);
});
