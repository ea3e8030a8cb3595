// Tests the random choice of the peers with which a node exchanges load reports (gossip).
import * as fc from 'fast-check';
import { choosePeers, pickDistinct } from '../../../../scheduler/load-exchange/gossip-peers';
import type { MemberStatus } from '../../../../agent/cluster/swim/messages';
import { mulberry32 } from '../../../helpers/random';

const members = (statuses: readonly MemberStatus[]): Map<number, MemberStatus> =>
  new Map(statuses.map((status, index) => [index + 2, status]));

test('picks distinct items from the list, and no more than the list contains', async () => {
  await fc.assert(
    fc.property(fc.uniqueArray(fc.integer()), fc.nat(12), fc.integer(), (items, count, seed) => {
      const picked = pickDistinct(items, count, mulberry32(seed));
      expect(picked).toHaveLength(Math.min(count, items.length));
      expect(new Set(picked).size).toBe(picked.length);
      expect(items).toEqual(expect.arrayContaining([...picked]));
    }),
  );
});

test('picks every item about equally often', () => {
  const rng = mulberry32(7);
  const counts = new Map<string, number>();
  for (let round = 0; round < 4_000; round += 1) {
    for (const item of pickDistinct(['a', 'b', 'c', 'd'], 2, rng))
      counts.set(item, (counts.get(item) ?? 0) + 1);
  }
  for (const count of counts.values()) expect(Math.abs(count - 2_000)).toBeLessThan(200);
});

test('includes dead members in the draw about every fifth round in a small cluster', () => {
  const rng = mulberry32(3);
  const cluster = members(['alive', 'alive', 'dead']);
  let deadPicks = 0;
  for (let round = 0; round < 6_000; round += 1) if (choosePeers(cluster, 1, rng)[0] === 4) deadPicks += 1;
  expect(deadPicks / 6_000).toBeCloseTo(1 / 15, 2);
});

test('picks an unreachable member when none is alive, and no peer when there are no members', () => {
  expect(choosePeers(members(['dead', 'suspect']), 1, () => 0.99)).toEqual([3]);
  expect(choosePeers(new Map(), 3, () => 0)).toEqual([]);
});
