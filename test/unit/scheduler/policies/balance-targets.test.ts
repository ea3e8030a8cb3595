// Tests how the `balance` scheduling policy chooses among equally loaded target nodes.
import { leastLoaded } from '../../../../scheduler/policies/balance-targets';
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';
import type { Target } from '../../../../scheduler/policies/targets';
import { mulberry32 } from '../../../helpers/random';
import { anEntry } from '../fixtures';

const target = (nodeId: number, runnable: number, sampledAtMs: number): Target => ({
  entry: anEntry(nodeId, { sampledAtMs }),
  runnable,
});
const choices = (targets: readonly Target[], times: number): number[] => {
  const rng = mulberry32(1);
  return Array.from({ length: times }, () => leastLoaded(targets, DEFAULT_POLICY, rng)?.entry.nodeId ?? 0);
};

test('prefers fresher load reports among equally loaded nodes, but sometimes picks each node', () => {
  const chosen = choices([target(2, 0, 100), target(3, 0, 200), target(4, 0, 300)], 300);
  const count = (nodeId: number): number => chosen.filter((id) => id === nodeId).length;
  expect(count(4)).toBeGreaterThan(2 * count(3));
  expect(count(3)).toBeGreaterThan(2 * count(2));
  expect(count(2)).toBeGreaterThan(0);
});

test('never picks a more loaded node because of a fresher report', () => {
  expect(new Set(choices([target(2, 0, 100), target(3, 2, 900)], 50))).toEqual(new Set([2]));
  expect(leastLoaded([], DEFAULT_POLICY, () => 0)).toBeUndefined();
});
