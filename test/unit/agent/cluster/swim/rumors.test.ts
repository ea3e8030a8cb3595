// Tests the SWIM queue of rumors (membership updates that piggyback on other messages). The queue is bounded,
// sends the least transmitted rumors first, and transmits each rumor a limited number of times.
import * as fc from 'fast-check';
import { DEFAULT_MEMBERSHIP } from '../../../../../agent/cluster/swim/config';
import type { MemberUpdate } from '../../../../../agent/cluster/swim/messages';
import { takeRumors, enqueueRumor, type Rumor } from '../../../../../agent/cluster/swim/rumors';
import { anUpdate, deepFreeze } from './fixtures';

const config = { ...DEFAULT_MEMBERSHIP, maxRumors: 20 };
const queueOf = (updates: readonly MemberUpdate[]): readonly Rumor[] =>
  updates.reduce<readonly Rumor[]>((queue, update) => deepFreeze(enqueueRumor(queue, update, config)), []);
const makeUpdates = (count: number): MemberUpdate[] =>
  Array.from({ length: count }, (_, index) => anUpdate(index + 2));

test('transmits every rumor exactly as often as the limit specifies, for any queue length', async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 20 }),
      fc.integer({ min: 1, max: 9 }),
      fc.integer({ min: 1, max: 6 }),
      (count, perMessage, retransmits) => {
        let queue = queueOf(makeUpdates(count));
        const sent = new Map<number, number>();
        for (let message = 0; message < count * retransmits && queue.length > 0; message += 1) {
          const taken = takeRumors(queue, undefined, { count: perMessage, retransmits });
          expect(taken.updates.length).toBeLessThanOrEqual(perMessage);
          for (const { nodeId } of taken.updates) sent.set(nodeId, (sent.get(nodeId) ?? 0) + 1);
          queue = deepFreeze(taken.rumors);
        }
        expect([...sent.values()]).toEqual(Array.from({ length: count }, () => retransmits));
        expect(queue).toEqual([]);
      },
    ),
  );
});

test('puts new rumors first, and drops the most transmitted rumor from a full queue', () => {
  const sent = takeRumors(queueOf(makeUpdates(20)), undefined, { count: 1, retransmits: 9 });
  const queue = enqueueRumor(sent.rumors, anUpdate(99), config);
  expect(queue).toHaveLength(20);
  expect(queue[0]?.update.nodeId).toBe(99);
  expect(queue.map(({ update }) => update)).not.toContain(sent.updates[0]);
});

test('replaces an older rumor about a node, but keeps suspicions raised by different nodes', () => {
  const suspicions = [1, 3, 3].map((by) => anUpdate(2, { status: 'suspect', by }));
  expect(queueOf(suspicions).map(({ update }) => update.by)).toEqual([3, 1]);
  const dead = queueOf([...suspicions, anUpdate(4), anUpdate(2, { status: 'dead' })]);
  expect(dead.map(({ update }) => [update.nodeId, update.status])).toEqual([
    [2, 'dead'],
    [4, 'alive'],
  ]);
});

test('sends an update about the receiver first and within the limit, even if it is not queued', () => {
  const urgent = anUpdate(2, { status: 'suspect' });
  const limits = { count: 3, retransmits: 9 };
  expect(
    takeRumors(queueOf([...makeUpdates(5), urgent]), urgent, limits).updates.map(({ nodeId }) => nodeId),
  ).toEqual([2, 6, 5]);
  expect(takeRumors([], urgent, limits).updates).toEqual([urgent]);
  expect(takeRumors([], undefined, limits).updates).toEqual([]);
});
