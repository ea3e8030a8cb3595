// Counts the network round trips for which an operation waits. Each operation runs at a low and at a high
// latency, and the count is the additional time divided by the additional round-trip time. Requests that
// overlap therefore count once, and background traffic does not count.
import { DISABLE_CACHE_SCRIPT } from '../measures/lab';
import { spreadOf } from '../report/format';
import type { Row } from '../report/rows';
import { atMost, interleave, valueRow } from './rounds';
import { Stopwatch } from './stopwatch';
import { LAN_LATENCY_MS, UserLab } from './user-lab';

const HIGH_LATENCY_MS = 5;
// The downtime varies by tens of milliseconds, which would be several round trips at HIGH_LATENCY_MS.
const DOWNTIME_LATENCY_MS = 50;
const MAX_DOWNTIME_ROUND_TRIPS = 6;
const IMPORT = 'python3 -c "import ssl, json, asyncio"';
const CREATE_PROJECT = `mkdir project; cd project; echo 'all: f1.o f2.o f3.o f4.o f5.o f6.o' >Makefile
  for i in $(seq 6); do printf '#include <stdio.h>\\nvoid f%d(void) { puts("x"); }\\n' $i >f$i.c; done`;

const OPERATIONS = {
  launch: { what: 'a warm remote start', limit: undefined },
  coldImport: { what: 'import ssl, json, asyncio on a new node', limit: 100 },
  laterImport: { what: 'import ssl, json, asyncio on a node that ran it yesterday', limit: 20 },
  warmImport: { what: 'import ssl, json, asyncio, repeated immediately', limit: 20 },
  make: { what: 'a warm make of 6 files', limit: 60 },
  write: { what: 'writing 2.7 MB in 4 KiB pieces', limit: 10 },
} as const;
type Operation = keyof typeof OPERATIONS;

// Returns the durations of each operation, in milliseconds.
function timeOperations(latencyMs: number, budgetMs: number): Promise<Record<Operation, number[]>> {
  return UserLab.with({ latencyMs }, async (lab) => {
    // The remote shell takes the time, so that the remote start is not included.
    const timeRemotely = async (command: string): Promise<number> =>
      1000 * Number(await lab.shell(`krgrun --node n2 bash -ec 'TIMEFORMAT=%R; time ${command}' 2>&1`));
    await lab.shell(CREATE_PROJECT);
    const coldImport = [await timeRemotely(IMPORT)];
    await timeRemotely('make -sBC project');
    const warm = await interleave(budgetMs, {
      launch: async () => (await lab.measure('krgrun --node n2 true')).wallMs,
      warmImport: () => timeRemotely(IMPORT),
      make: () => timeRemotely('make -sBC project'),
      write: () => timeRemotely('dd if=/dev/zero of=zeros bs=4096 count=660 status=none'),
    });
    // An unused sandbox ends after a minute and leaves nothing behind, so its end stands in for a day.
    await lab.onAllNodes(DISABLE_CACHE_SCRIPT);
    await lab.root.shell('n2', "timeout 60 sh -c 'while pgrep -x krg-homefs; do sleep 0.5; done'");
    return { ...warm, coldImport, laterImport: [await timeRemotely(IMPORT)] };
  });
}

// Returns the downtimes of a small process that leaves home, in milliseconds.
function timeDowntime(latencyMs: number, budgetMs: number): Promise<number[]> {
  return UserLab.with({ latencyMs }, async (lab) => {
    await lab.installFixture('stopwatch');
    const stopwatch = await Stopwatch.start(lab, 1);
    const downtime = (): Promise<number> =>
      stopwatch.migrateTo('n2').finally(() => stopwatch.migrateTo('n1'));
    await downtime(); // fills the cache of homefs
    return (await interleave(budgetMs, { downtime })).downtime;
  });
}

function countRow(what: string, near: readonly number[], far: readonly number[], farLatencyMs: number): Row {
  const nearMs = spreadOf(near).median;
  const counts = far.map((farMs) => (farMs - nearMs) / (2 * (farLatencyMs - LAN_LATENCY_MS)));
  return valueRow(`round trips of ${what}`, '', counts);
}

/** Returns one row per operation. */
export async function countRoundTrips(budgetMs: number): Promise<Row[]> {
  const downtime = countRow(
    'the downtime of a small process',
    await timeDowntime(LAN_LATENCY_MS, budgetMs / 20),
    await timeDowntime(DOWNTIME_LATENCY_MS, (3 * budgetMs) / 20),
    DOWNTIME_LATENCY_MS,
  );
  const near = await timeOperations(LAN_LATENCY_MS, budgetMs / 5);
  const far = await timeOperations(HIGH_LATENCY_MS, (3 * budgetMs) / 5);
  const others = (Object.keys(OPERATIONS) as Operation[]).map((operation) => {
    const { what, limit } = OPERATIONS[operation];
    const row = countRow(what, near[operation], far[operation], HIGH_LATENCY_MS);
    return limit === undefined ? row : atMost(limit, row);
  });
  return [atMost(MAX_DOWNTIME_ROUND_TRIPS, downtime), ...others];
}
