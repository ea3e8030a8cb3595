// Never two copies: a program is begun again only when its host has it stand still, whatever is cut, late or asleep.
import { LEASE } from '../../agent/migration/protocol/lease';
import { simulateLease } from './protocol/lease-schedule';

const SCHEDULES = process.env['KRG_LONG'] === undefined ? 10_000 : 1_000_000;

test(`${SCHEDULES} schedules of cuts, drift and pauses: no two copies`, () => {
  const counts = { restarted: 0, stoodStill: 0, resumed: 0 };
  for (let seed = 1; seed <= SCHEDULES; seed++) {
    const { wasRestarted, wasSuspended, overlapMs } = simulateLease(seed);
    if (overlapMs > 0) throw new Error(`seed ${seed}: two copies for ${overlapMs.toFixed(0)} ms`);
    if (wasRestarted) counts.restarted++;
    if (wasSuspended) counts.stoodStill++;
    if (wasSuspended && !wasRestarted) counts.resumed++;
  }
  for (const count of Object.values(counts)) expect(count).toBeGreaterThan(SCHEDULES / 100);
});

test('a host that has it stand still too late is found out', () => {
  const overlapsMs = Array.from(
    { length: 1_000 },
    (_none, seed) => simulateLease(seed, LEASE.homeExpiryMs + 1_000).overlapMs,
  );
  expect(Math.max(...overlapsMs)).toBeGreaterThan(0);
});
