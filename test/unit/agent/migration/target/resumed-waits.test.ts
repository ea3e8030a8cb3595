// Tests that the start of a resumed wait is noticed without the regular samples, using a real sleeping process.
import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import type { AgentContext } from '../../../../../agent/context';
import { sampleResumedWaits } from '../../../../../agent/migration/target/resumed-waits';
import type { GuestRecord } from '../../../../../agent/platform/daemon/record-store';
import { readThreadTimes } from '../../../../../agent/platform/linux/proc/threads';
import { SleepTimes } from '../../../../../agent/platform/linux/sleep-times';

test('counts the time that a thread has waited since shortly after its restore', async () => {
  const child = spawn('sleep', ['1000'], { stdio: 'ignore' });
  const pid = child.pid ?? 0;
  try {
    while (!readFileSync(`/proc/${pid}/stat`, 'latin1').includes('(sleep) S')) await delay(5);
    const sleepTimes = new SleepTimes();
    const guests = { outerPidsOf: () => [pid] } as unknown as AgentContext['guests'];
    sampleResumedWaits({ guests, sleepTimes }, {} as GuestRecord);
    await delay(500); // timers fire in order, so this timer follows the samples
    const times = readThreadTimes(pid, pid);
    expect(times && sleepTimes.observe(times, performance.now())).toBeGreaterThan(0);
  } finally {
    child.kill();
  }
});
