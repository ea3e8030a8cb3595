// Tests the probe ring of the SWIM failure detector. Each node regularly probes its successor in the ring, so
// every live node is monitored by one other node, whichever nodes are missing.
import { createMemberBase, withMember } from '../../../../../agent/cluster/swim/member-table';
import { findRingSuccessor } from '../../../../../agent/cluster/swim/probe-ring';
import { anUpdate } from './fixtures';

const idsUpTo = (count: number, stride = 1): number[] =>
  Array.from({ length: count }, (_, index) => 1 + index * stride);

test.each([
  [2, 1],
  [5, 1],
  [63, 1],
  [64, 1],
  [1_000, 1],
  [100, 311],
])('links %i nodes with an ID stride of %i into a single ring', (count, stride) => {
  const ids = idsUpTo(count, stride);
  const table = createMemberBase(ids.map((nodeId) => anUpdate(nodeId)));
  const seen: number[] = [];
  for (let id = 1; seen.length < count; id = findRingSuccessor(id, table).nodeId) seen.push(id);
  expect(new Set(seen).size).toBe(count);
});

test('skips nodes that are not alive, and finds no successor for a lone node', () => {
  const table = createMemberBase(idsUpTo(20).map((nodeId) => anUpdate(nodeId)));
  const first = findRingSuccessor(1, table).nodeId;
  const next = findRingSuccessor(first, table).nodeId;
  for (const status of ['suspect', 'dead', 'left'] as const)
    expect(findRingSuccessor(1, withMember(table, anUpdate(first, { status }))).nodeId).toBe(next);
  expect(findRingSuccessor(1, createMemberBase([anUpdate(1)])).nodeId).toBe(0);
});

test('monitors 40 consecutive node IDs, such as a rack that fails together, only from outside', () => {
  const table = createMemberBase(idsUpTo(1_000).map((nodeId) => anUpdate(nodeId)));
  const rack = idsUpTo(1_000).slice(400, 440);
  expect(rack.filter((id) => rack.includes(findRingSuccessor(id, table).nodeId))).toEqual([]);
});
