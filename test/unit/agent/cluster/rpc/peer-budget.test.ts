// Tests how a peer's budget of CPU time paces the work on a list whose cost the peer chooses.
import { PeerBudget } from '../../../../../agent/cluster/rpc/peer-budget';

const LIMITS = { cpuShare: 0.25, burstMs: 1000, maxWaitingBytes: 0, maxPartialBytes: 0 };

/** Maps four items in slices of two, and overdraws the budget by `overdraftMs` in the first slice. */
async function mapWithOverdraft(
  overdraftMs: number,
  timeoutMs: number,
): Promise<{ result: number[] | undefined; delaysMs: number[] }> {
  const budget = new PeerBudget(LIMITS);
  const delaysMs: number[] = [];
  const result = await budget.mapInSlices([1, 2, 3, 4], 2, timeoutMs, (slice) => {
    if (delaysMs.push(budget.delayMs()) === 1) budget.charge(LIMITS.burstMs + overdraftMs);
    return slice.map((item) => 10 * item);
  });
  return { result, delaysMs };
}

test('starts the next slice only after the budget has recovered', async () => {
  expect(await mapWithOverdraft(50, 15_000)).toEqual({ result: [10, 20, 30, 40], delaysMs: [0, 0] });
});

test('abandons the list if the budget would recover only after the timeout', async () => {
  expect(await mapWithOverdraft(60_000, 15_000)).toEqual({ result: undefined, delaysMs: [0] });
});
