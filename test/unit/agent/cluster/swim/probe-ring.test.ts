// Who watches whom: everybody is watched by one other, whoever is missing.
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
])('%i nodes, one of %i numbers: all stand in one circle', (count, stride) => {
  const ids = idsUpTo(count, stride);
  const table = createMemberBase(ids.map((nodeId) => anUpdate(nodeId)));
  const seen: number[] = [];
  for (let id = 1; seen.length < count; id = findRingSuccessor(id, table).nodeId) seen.push(id);
  expect(new Set(seen).size).toBe(count);
});

test('who is not believed alive is passed over, and alone there is nobody', () => {
  const table = createMemberBase(idsUpTo(20).map((nodeId) => anUpdate(nodeId)));
  const first = findRingSuccessor(1, table).nodeId;
  const next = findRingSuccessor(first, table).nodeId;
  for (const status of ['suspect', 'dead', 'left'] as const)
    expect(findRingSuccessor(1, withMember(table, anUpdate(first, { status }))).nodeId).toBe(next);
  expect(findRingSuccessor(1, createMemberBase([anUpdate(1)])).nodeId).toBe(0);
});

test('of forty neighbours that go together none was watched by another', () => {
  const table = createMemberBase(idsUpTo(1_000).map((nodeId) => anUpdate(nodeId)));
  const rack = idsUpTo(1_000).slice(400, 440);
  expect(rack.filter((id) => rack.includes(findRingSuccessor(id, table).nodeId))).toEqual([]);
});
