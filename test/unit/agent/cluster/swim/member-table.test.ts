// Tests the member table of the SWIM failure detector. The table is an immutable map from node ID to the
// latest update, and shares unchanged chunks with the table from which it was derived.
import * as fc from 'fast-check';
import {
  allMembers,
  createMemberBase,
  idAt,
  memberAt,
  sizeOf,
  withMember,
  type MemberTable,
} from '../../../../../agent/cluster/swim/member-table';
import { anUpdate, deepFreeze, statuses } from './fixtures';

const updates = fc.array(
  fc
    .record({
      nodeId: fc.integer({ min: 1, max: 300 }),
      status: fc.constantFrom(...statuses),
      incarnation: fc.nat(9),
    })
    .map(({ nodeId, ...rest }) => anUpdate(nodeId, rest)),
  { maxLength: 60 },
);

test('holds the same entries as a Map after any sequence of updates', async () => {
  await fc.assert(
    fc.property(updates, updates, (first, later) => {
      const table = later.reduce<MemberTable>(
        (current, update) => deepFreeze(withMember(current, update)),
        deepFreeze(createMemberBase(first)),
      );
      const map = new Map([...first, ...later].map((update) => [update.nodeId, update]));
      expect(sizeOf(table)).toBe(map.size);
      for (const [nodeId, update] of map) expect(memberAt(table, nodeId)).toBe(update);
      expect(new Set(allMembers(table))).toEqual(new Set(map.values()));
      expect(Array.from({ length: sizeOf(table) }, (_, position) => idAt(table, position)).sort()).toEqual(
        [...map.keys()].sort(),
      );
      for (const status of statuses)
        expect(table.counts[status]).toBe(
          [...map.values()].filter((update) => update.status === status).length,
        );
    }),
  );
});

test('finds no member for an unknown ID or position', () => {
  const table = createMemberBase([anUpdate(70)]);
  expect([
    memberAt(table, 1),
    memberAt(table, 71),
    memberAt(table, 60_000),
    memberAt(table, Number.NaN),
  ]).toEqual([undefined, undefined, undefined, undefined]);
  expect([idAt(table, 0), idAt(table, 1)]).toEqual([70, 0]);
});

test('copies one chunk for an update and shares all other chunks', () => {
  const base = createMemberBase(Array.from({ length: 10_000 }, (_, index) => anUpdate(index + 1)));
  const table = withMember(base, anUpdate(5_000, { status: 'dead' }));
  expect(table.chunks.filter((piece, index) => piece !== base.chunks[index])).toHaveLength(1);
  expect(table.baseIds).toBe(base.baseIds);
  expect(allMembers(base)).toBe(allMembers(base));
});
