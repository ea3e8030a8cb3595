// The benchmarks of `npm run bench:compare`, which bench/main.ts runs. Each uses the conditions of user-lab.ts.
import { describeConditions, publish } from '../report/results';
import type { Row } from '../report/rows';
import { compareCrowd, compareShortJobs } from './batches';
import { compareBuild } from './build';
import { compareDowntime, compareDrain } from './downtime';
import { measureLongQueue } from './long-queue';
import { compareEqualMemory, compareMixedMemory } from './memory';
import { compareCommands, compareFileCreation } from './overhead';
import { compareOwner } from './owner';
import { measureOverload } from './overload';
import { countRoundTrips } from './round-trips';
import { LAN_LATENCY_MS } from './user-lab';

const CONDITIONS = `Nodes with one CPU and a separate disk each, an ordinary user, and ${LAN_LATENCY_MS} ms of latency each way unless a row says otherwise.`;

/** The name, the time budget in seconds, and the measurement. */
const MEASUREMENTS: readonly (readonly [string, number, (budgetMs: number) => Promise<Row[]>])[] = [
  ['directions', 90, compareDowntime],
  ['round-trips', 60, countRoundTrips],
  ['commands', 20, compareCommands],
  ['file-creation', 60, compareFileCreation],
  ['drain', 40, compareDrain],
  ['build', 240, compareBuild],
  ['short-jobs', 130, compareShortJobs],
  ['crowd', 200, compareCrowd],
  ['long-queue', 120, measureLongQueue],
  ['overload', 35, measureOverload],
  ['owner', 150, compareOwner],
  ['memory-equal', 100, compareEqualMemory],
  ['memory-mixed', 100, compareMixedMemory],
];

export const COMPARISONS = Object.fromEntries(
  MEASUREMENTS.map(([name, seconds, measure]) => {
    const run = async (budgetMs: number): Promise<void> =>
      publish(name, `${describeConditions()}\n\n${CONDITIONS}`, await measure(budgetMs));
    return [name, { run, seconds, runsByDefault: true }];
  }),
);
