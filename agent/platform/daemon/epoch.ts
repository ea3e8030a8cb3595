// The number of this run of the agent: larger at each start, whatever the clock does, so that what it says
// replaces what it said before.
import { join } from 'node:path';
import { RecordStore } from './record-store';

/**
 * Seconds since 1970, or one more than last time where the clock was set back or two starts fall into one
 * second. Fits 32 bits until 2106.
 */
export function nextEpoch(stateDirectory: string, nowS: number): number {
  const recordStore = new RecordStore<number>(join(stateDirectory, 'epoch'), 'agent');
  const epoch = Math.max(Math.floor(nowS), (recordStore.readAll()[0] ?? 0) + 1);
  recordStore.write(1, epoch);
  return epoch;
}
