// The agent's epoch: a number that increases with every start of the agent, even if the system clock is set
// back. Other nodes use the epoch to let the reports of a restarted agent supersede its earlier reports.
import { join } from 'node:path';
import { RecordStore } from './record-store';

/**
 * Computes and stores the epoch for this start. The epoch is the Unix time in seconds, or the previous epoch
 * plus one if the clock was set back or two starts fall in the same second. The value fits in 32 bits until
 * 2106.
 */
export function nextEpoch(stateDirectory: string, nowS: number): number {
  const recordStore = new RecordStore<number>(join(stateDirectory, 'epoch'), 'agent');
  const epoch = Math.max(Math.floor(nowS), (recordStore.readAll()[0] ?? 0) + 1);
  recordStore.write(1, epoch);
  return epoch;
}
