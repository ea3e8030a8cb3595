// Tests how soon an idle node has work after many plain `&` jobs have started on one home node of an idle cluster.
import { simulate } from './engine/simulate';
import { awk } from './workloads/catalog';

/** Close to the downtime that an overloaded lab node has shown. */
const FREEZE_MS = 500;

// Returns the longest time until the first migration has finished. The start times cover all phases of the idle
// cluster's one sample per second.
async function worstDelayMs(count: number, pacesBursts: boolean): Promise<number> {
  const delaysMs: number[] = [];
  for (let seed = 0; seed < 10; seed++) {
    const startMs = 5000 + 100 * seed;
    const { migrations } = await simulate({
      nodes: 2,
      seed,
      seconds: 11,
      policy: 'balance',
      pacesBursts,
      migration: { freezeMs: FREEZE_MS },
      workload: awk({ count, startMs }),
    });
    const moved = migrations.filter(({ outcome }) => outcome === 'moved');
    delaysMs.push(Math.min(...moved.map(({ atMs }) => atMs)) - startMs);
  }
  return Math.max(...delaysMs);
}

test.each([10, 60, 300])('an idle node has work within 3 s of the start of %i jobs', async (count) => {
  expect(await worstDelayMs(count, true)).toBeLessThanOrEqual(3000);
});

test('a node that ignores the burst reacts at least half a second later', async () => {
  expect(await worstDelayMs(60, false)).toBeGreaterThan((await worstDelayMs(60, true)) + 500);
});
