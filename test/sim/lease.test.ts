// Checks the lease that keeps a fault-tolerant job from running twice. The home node may restart the job from
// a checkpoint only after the remote node has suspended the old copy, despite partitions, delays, clock drift
// and machine pauses. One case is not counted as an overlap: the remote machine is paused when the lease
// expires, and the job runs briefly after the wake-up (see protocol/lease-schedule.ts).
import { LEASE } from '../../agent/migration/protocol/lease';
import { simulateLease } from './protocol/lease-schedule';

const SCHEDULES = process.env['KRG_LONG'] === undefined ? 10_000 : 1_000_000;

test(`never runs two copies in ${SCHEDULES} random schedules of partitions, clock drift and pauses`, async () => {
  const counts = { restarted: 0, suspended: 0, resumed: 0 };
  for (let seed = 1; seed <= SCHEDULES; seed++) {
    const { wasRestarted, wasSuspended, overlapMs } = await simulateLease(seed);
    if (overlapMs > 0) throw new Error(`seed ${seed}: two copies for ${overlapMs.toFixed(0)} ms`);
    if (wasRestarted) counts.restarted++;
    if (wasSuspended) counts.suspended++;
    if (wasSuspended && !wasRestarted) counts.resumed++;
  }
  for (const count of Object.values(counts)) expect(count).toBeGreaterThan(SCHEDULES / 100);
});

test("detects two running copies when the remote node's lease is too long", async () => {
  const overlapsMs: number[] = [];
  for (let seed = 0; seed < 1_000; seed++)
    overlapsMs.push((await simulateLease(seed, LEASE.homeExpiryMs + 1_000)).overlapMs);
  expect(Math.max(...overlapsMs)).toBeGreaterThan(0);
});
