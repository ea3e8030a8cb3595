// Tests the precedence of SWIM updates about one node. Every node must use the same total order: by epoch
// (the agent's start), then by incarnation number, then by status (alive < suspect < dead < left).
import * as fc from 'fast-check';
import type { MemberUpdate } from '../../../../../agent/cluster/swim/messages';
import { comparePrecedence, isValidUpdate } from '../../../../../agent/cluster/swim/precedence';
import { anUpdate, arbitraryUpdate, statuses } from './fixtures';

const describeUpdate = ({ status, incarnation, bootEpoch }: MemberUpdate): string =>
  `${bootEpoch}.${incarnation} ${status}`;

test('is antisymmetric, and ties only for equivalent updates', async () => {
  await fc.assert(
    fc.property(arbitraryUpdate, arbitraryUpdate, (left, right) => {
      expect(Math.sign(comparePrecedence(left, right))).toBe(-Math.sign(comparePrecedence(right, left)) + 0);
      expect(comparePrecedence(left, right) === 0).toBe(describeUpdate(left) === describeUpdate(right));
    }),
  );
});

test('is transitive', async () => {
  await fc.assert(
    fc.property(arbitraryUpdate, arbitraryUpdate, arbitraryUpdate, (a, b, c) => {
      if (comparePrecedence(a, b) >= 0 && comparePrecedence(b, c) >= 0)
        expect(comparePrecedence(a, c)).toBeGreaterThanOrEqual(0);
    }),
  );
});

test('orders updates by epoch, then incarnation, then status', () => {
  const ordered = [
    ...statuses.map((status) => anUpdate(2, { status })),
    anUpdate(2, { incarnation: 1 }),
    anUpdate(2, { incarnation: 1, status: 'dead' }),
    anUpdate(2, { bootEpoch: 2 }),
  ];
  expect([...ordered].reverse().sort(comparePrecedence)).toEqual(ordered);
});

test.each<Partial<MemberUpdate>>([
  { nodeId: 0 },
  { nodeId: 1.5 },
  { nodeId: 65_536 },
  { nodeId: Number.NaN },
  { incarnation: -1 },
  { incarnation: Infinity },
  { bootEpoch: Number.NaN },
  { status: 'gone' as MemberUpdate['status'] },
  { bootId: undefined },
])('rejects an update with %j', (invalid) => {
  expect(isValidUpdate({ ...anUpdate(2), ...invalid })).toBe(false);
  expect(isValidUpdate(anUpdate(2))).toBe(true);
});
